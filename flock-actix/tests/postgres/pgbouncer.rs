//! The PostgreSQL store behind PgBouncer in transaction mode.

use std::path::Path;
use std::process::{Child, Stdio};

use flock_actix::store::conformance::check;

use crate::helpers::{assert_refused, open, postgres, put, skip, store, until};

struct Pooler(Child);

impl Drop for Pooler {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test]
async fn postgres_conforms_behind_pgbouncer() {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain([Path::new("/usr/sbin").into()]);
    let Some(program) = folders.map(|it| it.join("pgbouncer")).find(|it| it.is_file()) else {
        return skip("pgbouncer");
    };
    let Some(mut server) = postgres("") else { return };
    let behind = server.listen().unwrap();
    let port = harness::reserve_address().port();
    let users = server.write_file("users.txt", r#""postgres" "right""#).unwrap();
    // Fewer connections than the nests have. Each is reset after each transaction, so that any use
    // of a session's state fails.
    let settings = format!(
        "[databases]\npostgres = host=127.0.0.1 port={behind}\n[pgbouncer]\n\
         listen_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n\
         auth_type = scram-sha-256\nauth_file = {}\npool_mode = transaction\n\
         default_pool_size = 2\nserver_reset_query_always = 1\nserver_login_retry = 1\n",
        users.display()
    );
    let settings = server.write_file("pgbouncer.ini", settings).unwrap();
    let mut command = server.command(program).unwrap();
    let _pooler = Pooler(command.arg(settings).stderr(Stdio::null()).spawn().unwrap());
    let url = |password: &str, database: &str| {
        format!("postgres://postgres:{password}@127.0.0.1:{port}/{database}")
    };
    let right = url("right", "postgres");
    until("PgBouncer answers", async || {
        store(&right)
            .nests("hotel")
            .await
            .is_err_and(|error| error.to_string().contains("does not exist"))
    })
    .await;

    check(|| &right).await.unwrap();
    assert_refused(&url("hunter2", "postgres"), "authentication failed").await;
    assert_refused(&url("right", "postgres?options=-cjit%3Doff"), "unsupported startup").await;
    assert_refused(&url("right", "motel"), "no such database").await;
    server.query("CREATE SCHEMA app").unwrap();
    open(&url("right", "postgres?schema=public&pgbouncer=true")).await;
    assert_refused(&url("right", "postgres?schema=app"), "SET search_path = \"app\"").await;

    let store = open(&right).await;
    put(&store, "a", None, 1).await.unwrap();
    server.restart().unwrap();
    until("it commits again", async || put(&store, "a", Some(1), 2).await == Ok(true)).await;
}
