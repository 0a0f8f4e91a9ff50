//! The store behind a pooler that passes on a real session's process id, as pgagroal does.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use harness::Postgres;
use tokio_postgres::NoTls;

use crate::helpers::{open, postgres, put, stamp};

/// The only session of the pooler, which its clients get in turns.
struct Session {
    server: TcpStream,
    /// The server's answer to the first login.
    greeting: Vec<u8>,
}

/// Returns the pooler's URL.
fn start_pooler(server: &mut Postgres) -> String {
    let server = TcpStream::connect(("127.0.0.1", server.listen().unwrap())).unwrap();
    let session = Arc::new(Mutex::new(Session { server, greeting: Vec::new() }));
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let session = session.clone();
            thread::spawn(move || serve(client, &session));
        }
    });
    format!("postgres://postgres@{address}/postgres?sslmode=disable")
}

fn serve(mut client: TcpStream, session: &Mutex<Session>) -> io::Result<()> {
    let login = read_body(&mut client)?;
    client.write_all(session.lock().unwrap().greet(&login)?)?;
    loop {
        let request = read_through(&mut client, b"SQ")?;
        client.write_all(&session.lock().unwrap().ask(&request)?)?;
    }
}

impl Session {
    fn greet(&mut self, login: &[u8]) -> io::Result<&[u8]> {
        if self.greeting.is_empty() {
            self.greeting = self.ask(login)?;
        }
        Ok(&self.greeting)
    }

    fn ask(&mut self, request: &[u8]) -> io::Result<Vec<u8>> {
        self.server.write_all(request)?;
        read_through(&mut self.server, b"Z")
    }
}

/// Reads messages, up to and including the first of one of these kinds.
fn read_through(from: &mut TcpStream, kinds: &[u8]) -> io::Result<Vec<u8>> {
    let mut messages = Vec::new();
    let mut kind = [0];
    while !kinds.contains(&kind[0]) {
        from.read_exact(&mut kind)?;
        messages.extend(kind);
        messages.extend(read_body(from)?);
    }
    Ok(messages)
}

fn read_body(from: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let mut body = length.to_vec();
    body.resize(u32::from_be_bytes(length) as usize, 0);
    from.read_exact(&mut body[4..])?;
    Ok(body)
}

/// After the store has prepared a read, another client runs this PL/pgSQL, in which `it` is that statement.
async fn assert_works_after(interference: &str) {
    let Some(mut server) = postgres("") else { return };
    let url = start_pooler(&mut server);
    put(&open(&server.url()).await, "a", None, 1).await.unwrap();
    let store = open(&url).await;
    assert_eq!(stamp(&store, "a").await, Ok(Some(1)));

    let (other, connection) = tokio_postgres::connect(&url, NoTls).await.unwrap();
    tokio::spawn(connection);
    let find = "SELECT * INTO STRICT it FROM pg_prepared_statements";
    let sql = format!("DO $$ DECLARE it record; BEGIN {find}; {interference}; END $$");
    other.batch_execute(&sql).await.unwrap();
    assert_eq!(stamp(&store, "a").await, Ok(Some(1)));
    assert_eq!(put(&store, "a", Some(1), 2).await, Ok(true));
    assert_eq!(store.reconnects(), 0);
    let commits = "SELECT FROM pg_prepared_statements WHERE statement LIKE '%flock_write%'";
    assert_eq!(other.execute_typed(commits, &[]).await.unwrap(), 0, "it prepares no more");
}

#[tokio::test]
async fn a_name_that_another_process_has_taken_fails_no_operation() {
    let take = "EXECUTE format('PREPARE s%s AS SELECT', substr(it.name, 2)::integer + n)";
    assert_works_after(&format!("FOR n IN 1..2000 LOOP {take}; END LOOP")).await;
}

#[tokio::test]
async fn a_statement_that_the_session_lacks_fails_no_operation() {
    assert_works_after("EXECUTE 'DEALLOCATE ALL'").await;
}

#[tokio::test]
async fn the_statement_of_another_program_never_runs_in_place_of_a_nests_own() {
    let swap = "DEALLOCATE ALL; PREPARE %s (text, text[]) AS SELECT * FROM flock_load($1, NULL)";
    assert_works_after(&format!("EXECUTE format('{swap}', it.name)")).await;
}

#[tokio::test]
async fn another_statement_of_a_nest_with_the_same_types_never_runs_in_its_place() {
    // Another text has another seal.
    let other = "regexp_replace(replace(it.statement, '$2', 'NULL'), '{[0-9,]+}', '{1,2}')";
    let swap = "DEALLOCATE ALL; PREPARE %s (%s) AS %s";
    let types = "array_to_string(it.parameter_types, ',')";
    assert_works_after(&format!("EXECUTE format('{swap}', it.name, {types}, {other})")).await;
}
