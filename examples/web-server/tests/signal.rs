//! Runs servers with the documented command lines, and sends SIGTERM to one of them under load.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use flock_actix::Flock;
use flock_actix::nests::ClusterKey;
use flock_actix::watching::Event;
use harness::{Process, reach};
use web_server::{FLOCK, VISITS, Visit, Visits};

/// Time-out for every wait. It is longer than any step takes, even on a busy machine.
const PATIENCE: Duration = Duration::from_secs(30);

/// The server's `shutdown_timeout`.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A server process, with the addresses of its HTTP server and its nest.
struct Server {
    process: Process,
    http: String,
    nest: String,
}

impl Server {
    fn start(seed: &str) -> Self {
        Self::start_with(&[seed], &[])
    }

    fn start_with(seeds: &[&str], variables: &[(&str, &str)]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_web-server"));
        command.args(["127.0.0.1:0", "127.0.0.1:0"]).args(seeds).envs(variables.iter().copied());
        let mut process = Process::start(&mut command).expect("cannot start the server");
        let line = process.next_line(PATIENCE).expect("the server didn't start");
        let words: Vec<&str> = line.split_whitespace().collect();
        let ["nest", nest, "http", http] = words[..] else {
            panic!("unexpected first line: {line}")
        };
        Self { process, http: http.into(), nest: nest.into() }
    }

    fn terminate(&self) {
        self.process.signal("TERM").expect("cannot send the signal");
    }

    /// Waits for the process to exit successfully. Returns how long that took.
    fn ended(&self) -> Duration {
        let begun = Instant::now();
        self.process.ends(PATIENCE).expect("the server didn't exit properly");
        begun.elapsed()
    }
}

/// Starts a nest in the test's own process. The server under test joins this nest.
async fn other_nest() -> Flock {
    let nest = web_server::builder().expect("FLOCK_KEY is invalid").name("other");
    let nest = nest.species::<Visits>().form_after(Duration::ZERO);
    nest.join().await.expect("the nest doesn't start")
}

const POST_VISIT: &[u8] =
    b"POST /visit HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

fn post_visit(http: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(http)?;
    stream.write_all(POST_VISIT)?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

/// What happened to an HTTP request.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Answered,
    /// The connection was refused, or closed before the server had read the request.
    NotTaken,
}

/// Records one visit by sending a POST request over a new connection.
fn visit(http: &str) -> Outcome {
    let Ok(mut stream) = TcpStream::connect(http) else { return Outcome::NotTaken };
    let mut response = String::new();
    let told = stream.write_all(POST_VISIT);
    if told.and_then(|()| stream.read_to_string(&mut response)).is_err() || response.is_empty() {
        assert_eq!(response, "", "the response is incomplete");
        return Outcome::NotTaken;
    }
    assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
    Outcome::Answered
}

#[actix_web::test]
async fn sigterm_fails_no_request_that_was_accepted() {
    let other = other_nest().await;
    let mut events = other.events();
    let server = Server::start(&other.address().expect("the nest has no address").to_string());
    let (http, over) = (server.http.clone(), AtomicBool::new(false));
    let answered = AtomicUsize::new(0);
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                while !over.load(Ordering::Acquire) {
                    match visit(&http) {
                        Outcome::Answered => _ = answered.fetch_add(1, Ordering::Relaxed),
                        Outcome::NotTaken => thread::sleep(Duration::from_millis(10)),
                    }
                }
            });
        }
        // The clients keep sending during the shutdown.
        let ended = reach(200, || Ok(answered.load(Ordering::Relaxed)))
            .and_then(|()| server.process.signal("TERM"))
            .and_then(|()| server.process.ends(PATIENCE));
        over.store(true, Ordering::Release);
        ended.expect("the server didn't answer, or didn't exit properly");
    });
    let answered = answered.into_inner() as u64;
    println!("{answered} requests were answered");
    // The counter has moved to this nest. Its count must equal the number of answered requests.
    let visits = other.bird::<Visits>(VISITS).expect("invalid name");
    assert_eq!(visits.send(Visit).deadline(PATIENCE).await, Ok(answered + 1));
    loop {
        let event = tokio::time::timeout(PATIENCE, events.recv()).await.expect("no event in time");
        match event.expect("the nest has ended") {
            Event::NestLeft(_) => break,
            lost @ (Event::NestDown(_) | Event::StateLost { .. }) => panic!("{lost}"),
            _ => {}
        }
    }
    other.leave().await.expect("the nest can't leave");
}

#[actix_web::test]
async fn an_endless_response_delays_the_shutdown_by_the_timeout_at_most() {
    let other = other_nest().await;
    let server = Server::start(&other.address().expect("the nest has no address").to_string());
    assert_eq!(visit(&server.http), Outcome::Answered);
    let mut live = TcpStream::connect(&server.http).expect("cannot connect to the server");
    live.write_all(b"GET /live HTTP/1.1\r\nHost: x\r\n\r\n").expect("cannot send the request");
    let mut some = [0; 64];
    live.read_exact(&mut some).expect("cannot read the response");
    server.terminate();
    let took = server.ended();
    println!("it ended after {took:?}");
    assert!(took < 3 * TIMEOUT, "{took:?}");
    let visits = other.bird::<Visits>(VISITS).expect("invalid name");
    assert_eq!(visits.send(Visit).deadline(PATIENCE).await, Ok(2));
    other.leave().await.expect("the nest can't leave");
}

#[actix_web::test]
async fn with_a_key_in_its_environment_the_server_joins_nests_that_have_it() {
    let key = ClusterKey::generate().expect("cannot generate a key");
    let nest = Flock::builder(FLOCK).key(key.clone()).species::<Visits>();
    let keyed = nest.form_after(Duration::ZERO).join().await.expect("the nest doesn't start");
    let seed = keyed.address().expect("the nest has no address").to_string();
    let server = Server::start_with(&[&seed], &[("FLOCK_KEY", &key.reveal())]);
    for _ in 0..3 {
        assert_eq!(visit(&server.http), Outcome::Answered);
    }
    let visits = keyed.bird::<Visits>(VISITS).expect("invalid name");
    assert_eq!(visits.send(Visit).deadline(PATIENCE).await, Ok(4));
}

#[test]
fn after_sigterm_the_event_stream_of_the_live_page_ends_by_itself() {
    let server = Server::start_with(&[], &[("FLOCK_TOKEN", "0123456789abcdef")]);
    let mut events = TcpStream::connect(&server.http).expect("cannot connect to the server");
    let request = "GET /flock/api/events HTTP/1.1\r\nHost: localhost\r\n\
                   Authorization: Bearer 0123456789abcdef\r\n\r\n";
    events.write_all(request.as_bytes()).expect("cannot send the request");
    events.peek(&mut [0]).expect("cannot read the response");
    server.terminate();
    println!("it ended after {:?}", server.ended());
    let mut response = String::new();
    events.read_to_string(&mut response).expect("cannot read the response");
    // If the shutdown timeout had cut the stream, the final chunk would be missing.
    assert!(response.contains("id: ") && response.ends_with("\r\n0\r\n\r\n"), "{response}");
}

#[test]
fn servers_with_a_common_seed_share_the_count_and_one_server_works_alone() {
    let one = Server::start_with(&[], &[]);
    let other = Server::start_with(&[&one.nest, &one.nest], &[]);
    for (server, visits) in [(&one, 1), (&other, 2), (&one, 3)] {
        let response = post_visit(&server.http).expect("the server doesn't answer");
        assert!(response.ends_with(&format!("\r\n\r\n{visits}")), "{response}");
    }
}

#[test]
fn a_bad_key_in_its_environment_ends_the_server_at_once() {
    let mut server = Command::new(env!("CARGO_BIN_EXE_web-server"));
    let server = server.args(["127.0.0.1:0", "127.0.0.1:0"]).env("FLOCK_KEY", "hunter2");
    let ended = server.output().expect("cannot run the server");
    assert!(!ended.status.success());
    let told = String::from_utf8_lossy(&ended.stderr);
    assert!(told.contains("64 hex digits") && !told.contains("hunter2"), "{told}");
}

#[test]
fn the_book_shows_the_program_that_is_tested() {
    let book = include_str!("../../../docs/operate/rolling-restarts.md");
    let program = include_str!("../src/main.rs");
    let (_, beside) = book.split_once("## Beside actix-web").expect("a section");
    let (_, code) = beside.split_once("```rust,ignore\n").expect("its program");
    let (code, _) = code.split_once("```").expect("an end of it");
    let lines = |text: &str| text.lines().map(str::trim).collect::<Vec<_>>().join("\n");
    assert!(lines(program).contains(lines(code).trim()), "{code}");
}
