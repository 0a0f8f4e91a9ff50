//! What a browser gets from the module `web`: server-sent events, and errors as statuses.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use actix_web::dev::ServiceResponse;
use actix_web::{App, HttpServer, test as http, web};
use flock_actix::calls::CallError;
use flock_actix::feeds::{Feed, Follow, FollowError, Publishes};
use flock_actix::requests::RequestError;
use flock_actix::testing::TestFlock;
use flock_actix::views::ViewError;
use flock_actix::web::{HttpError, HttpResult, IdempotencyKey, Sse};
use flock_actix::{BirdRef, Flock, Hatch, MethodError, Stored, species};
use futures_util::StreamExt;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::bench::{bird_on, eventually, flock, soon};
use crate::birds::{Board, Count, Look};

async fn live(board: web::Data<BirdRef<Board>>) -> HttpResult<Sse> {
    let events = board.follow(Count).present_as("ada", "red".into()).await?.sse();
    Ok(events.heartbeat(Duration::from_millis(20)))
}

#[actix_web::test]
async fn a_stream_has_heartbeats_which_also_find_out_that_its_connection_is_closed() {
    let flock = flock(2).await;
    let board = web::Data::new(bird_on::<Board>(&flock, 0).remove(1));
    let (listener, data) = (TcpListener::bind("127.0.0.1:0").unwrap(), board.clone());
    let mut browser = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let server =
        HttpServer::new(move || App::new().app_data(data.clone()).route("/", web::get().to(live)));
    actix_web::rt::spawn(server.workers(1).disable_signals().listen(listener).unwrap().run());
    browser.write_all(b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
    let (mut lines, mut items, mut beats) = (BufReader::new(browser).lines(), Vec::new(), 0);
    soon(async {
        while items.len() < 2 || beats < 2 {
            let line = lines.next_line().await.unwrap().unwrap();
            items.extend(line.strip_prefix("data: ").map(str::to_owned));
            beats += usize::from(line == ":");
        }
    })
    .await;
    let expected = [
        r#"{"start":{"snapshot":0,"present":{}}}"#,
        r#"{"presence":{"joined":{"ada":"red"},"left":[]}}"#,
    ];
    assert_eq!(items, expected);
    drop(lines);
    eventually(async || board.send(Look).await.unwrap().present.is_empty()).await;
}

#[derive(Hatch)]
struct Vault {
    locks: Stored<u32>,
    feed: Feed<Self>,
}

impl Publishes for Vault {
    /// JSON has no such keys.
    type Event = BTreeMap<(u8, u8), u8>;
    type Presence = ();
}

#[species("vault", id = String)]
impl Vault {
    #[message(type = Peek)]
    fn peek(&self) {}

    #[message(type = Enter)]
    fn enter(&self) -> Result<u8, String> {
        if *self.locks.read() == 0 { Ok(7) } else { Err("locked".into()) }
    }

    #[message(type = Owners)]
    fn owners(&self) -> BTreeMap<String, u8> {
        [("Err".into(), 1)].into()
    }

    fn lock(&mut self) -> u32 {
        *self.locks.write() += 1;
        *self.locks.read()
    }

    fn publish_grid(&self) {
        self.feed.publish(&[((1, 2), 3)].into());
    }

    fn open(&self, code: String) -> Result<String, MethodError> {
        assert_ne!(code, "panic", "the secret");
        if code == "right" { Ok("gold".into()) } else { Err("the secret".into()) }
    }
}

async fn vaults() -> TestFlock {
    TestFlock::with(1, |nest| nest.species::<Vault>().restarts(1, Duration::from_hours(1))).await
}

async fn rest_of(events: Sse) -> Vec<String> {
    let events = events.map(|chunk| String::from_utf8(chunk.unwrap().into()).unwrap());
    soon(events.skip(1).filter(|event| std::future::ready(event != ":\n\n")).collect()).await
}

#[simulated::test]
async fn an_item_that_json_cannot_express_ends_the_stream() {
    let nests = vaults().await;
    let vault = nests.nest(0).by_id::<Vault>("a").unwrap();
    let events = vault.follow(Peek {}).await.unwrap().sse();
    vault.publish_grid().await.unwrap();
    assert_eq!(rest_of(events).await, ["data: {\"end\":\"internal error\"}\n\n"]);
}

#[simulated::test]
async fn an_error_as_the_snapshot_refuses_a_new_follower_and_ends_an_old_one() {
    let nests = TestFlock::with(1, |nest| nest.species::<Vault>()).await;
    let vault = nests.nest(0).by_id::<Vault>("a").unwrap();
    // axum needs a future that is `Send`, as `spawn` does.
    let admitted = tokio::spawn(vault.follow(Enter {}).while_ok()).await.unwrap();
    let mut admitted = admitted.unwrap().unwrap();
    let start = Some(Follow::Start { snapshot: 7, present: Arc::default() });
    assert_eq!(soon(admitted.next()).await, start);
    vault.open("panic".into()).await.unwrap_err();
    assert_eq!(soon(admitted.next()).await, start);

    vault.lock().await.unwrap();
    assert_eq!(vault.follow(Enter {}).while_ok().await.unwrap().unwrap_err(), "locked");
    vault.open("panic".into()).await.unwrap_err();
    assert_eq!(soon(admitted.next()).await, Some(Follow::End(FollowError::Refused)));
    vault.publish_grid().await.unwrap();
    assert_eq!(soon(admitted.next()).await, None);
}

#[simulated::test]
async fn a_map_whose_only_key_is_err_refuses_nobody() {
    let nests = vaults().await;
    let vault = nests.nest(0).by_id::<Vault>("a").unwrap();
    let first = soon(vault.follow(Owners {})).await.unwrap().next().await;
    assert!(matches!(first, Some(Follow::Start { .. })), "{first:?}");
}

async fn status_and_text(response: ServiceResponse) -> String {
    let (status, body) = (response.status().as_u16(), http::read_body(response).await);
    format!("{status} {}", str::from_utf8(&body).unwrap())
}

async fn lock(flock: web::Data<Flock>, key: IdempotencyKey) -> HttpResult<String> {
    Ok(flock.by_id::<Vault>("a")?.lock().once(key).await?.to_string())
}

#[simulated::test]
async fn a_request_takes_effect_once_for_each_idempotency_key_and_never_without_one() {
    let nests = vaults().await;
    let app = App::new().app_data(web::Data::new(nests.nest(0).clone()));
    let app = http::init_service(app.route("/", web::to(lock))).await;
    for (header, expected) in [
        (("Idempotency-Key", "a"), "200 1"),
        (("Other", "b"), "400 the header Idempotency-Key is missing\n"),
        (("Idempotency-Key", ""), "400 an idempotency key must have 1 to 255 bytes\n"),
        (
            ("Idempotency-Key", &"b".repeat(256)),
            "400 an idempotency key must have 1 to 255 bytes\n",
        ),
        (("Idempotency-Key", "ä"), "200 2"),
        (("idempotency-key", "a"), "200 1"),
    ] {
        let request = http::TestRequest::post().insert_header(header).to_request();
        let response = http::call_service(&app, request).await;
        assert_eq!(status_and_text(response).await, expected, "{header:?}");
    }
}

async fn open(flock: web::Data<Flock>, path: web::Path<(String, String)>) -> HttpResult<String> {
    let (id, code) = path.into_inner();
    Ok(flock.by_id::<Vault>(id)?.open(code).await??)
}

async fn open_once(flock: web::Data<Flock>, code: web::Path<String>) -> actix_web::Result<String> {
    Ok(flock.by_id::<Vault>("b").unwrap().open(code.into_inner()).once("key").await??)
}

#[simulated::test]
async fn errors_become_statuses_and_no_client_sees_the_text_of_a_panic() {
    let nests = vaults().await;
    let app = App::new().app_data(web::Data::new(nests.nest(0).clone()));
    let app = app.route("/once/{code}", web::to(open_once)).route("/{id}/{code}", web::to(open));
    let app = http::init_service(app).await;
    let vault = nests.nest(0).by_id::<Vault>("a").unwrap();
    let events = vault.follow(Peek {}).await.unwrap().sse();
    for (path, expected) in [
        ("/a/right", "200 gold"),
        ("/%07/right", "400 the name or id is invalid\n"),
        ("/a/wrong", "500 internal error\n"),
        ("/once/wrong", "500 internal error\n"),
        ("/once/right", "422 the idempotency key was used for another request\n"),
        ("/a/panic", "500 internal error\n"),
        ("/a/panic", "500 internal error\n"),
        ("/a/right", "503 unavailable; try again later\n"),
    ] {
        let response =
            http::call_service(&app, http::TestRequest::with_uri(path).to_request()).await;
        assert_eq!(status_and_text(response).await, expected, "{path}");
    }
    let grounded = vault.peek().await.unwrap_err();
    assert!(grounded.to_string().contains("the secret"), "{grounded}");
    let end = rest_of(events).await.pop().unwrap();
    assert_eq!(end, "data: {\"end\":\"unavailable; try again later\"}\n\n");
}

#[test]
fn each_kind_of_error_has_its_status() {
    let errors: [(HttpError, u16); 11] = [
        (CallError::BadKey.into(), 400),
        (ViewError::BadCursor.into(), 400),
        (FollowError::BadPresence(String::new()).into(), 400),
        (FollowError::Call(CallError::NoSuchBird).into(), 404),
        (RequestError::NoSuchBird.into(), 404),
        (CallError::Erased.into(), 410),
        (anyhow::anyhow!("the secret").into(), 500),
        (HttpError::new(200, "no error"), 500),
        (CallError::Overloaded.into(), 503),
        (CallError::NotStored { reason: "the secret".into() }.into(), 503),
        (CallError::TimedOut.into(), 504),
    ];
    for (error, status) in errors {
        assert!(error.status() == status && !error.to_string().contains("secret"), "{error:?}");
    }
}

#[test]
fn only_a_shed_request_is_told_when_to_come_back() {
    for (error, seconds) in [(CallError::Busy, Some("1")), (CallError::Overloaded, None)] {
        let response = actix_web::ResponseError::error_response(&error);
        let header = response.headers().get("retry-after").map(|value| value.to_str().unwrap());
        assert_eq!((response.status().as_u16(), header), (503, seconds));
        let response = axum::response::IntoResponse::into_response(error);
        let header = response.headers().get("retry-after").map(|value| value.to_str().unwrap());
        assert_eq!((response.status().as_u16(), header), (503, seconds));
    }
    let wrapped = anyhow::Error::from(CallError::Busy).context("no checkout");
    assert_eq!(HttpError::from(wrapped).retry_after(), Some(1));
}

#[test]
fn the_log_gets_what_the_client_does_not() {
    let folder = harness::TempDir::new().unwrap();
    let path = folder.path().join("log");
    let log = tracing_subscriber::fmt().with_writer(std::fs::File::create(&path).unwrap());
    let _guard = tracing::subscriber::set_default(log.finish());
    // Another test's thread may have been the first at the log line, without a subscriber.
    let read = || {
        tracing::callsite::rebuild_interest_cache();
        let _ = HttpError::from(CallError::NoSuchBird);
        let _ = HttpError::from(anyhow::anyhow!("the\nsecret").context("outer"));
        std::fs::read_to_string(&path).unwrap()
    };
    let text = flock_browser::poll(read, |text| !text.is_empty());
    assert!(text.contains("outer: the\\u{a}secret") && text.lines().count() == 1, "{text}");
}

#[test]
#[ignore = "starts a process"]
fn a_program_without_a_subscriber_prints_the_cause_of_an_internal_error() {
    if std::env::var_os("FAILS_A_REQUEST").is_some() {
        let error = flock_actix::web::HttpError::from(anyhow::anyhow!("the till is \x1b[1mempty"));
        return assert_eq!(error.to_string(), "internal error");
    }
    let mut program = std::process::Command::new(std::env::current_exe().unwrap());
    let output = program
        .args(["--ignored", "a_program_without_a_subscriber"])
        .env("FAILS_A_REQUEST", "1")
        .output();
    let text = String::from_utf8(output.unwrap().stderr).unwrap();
    assert!(text.contains("failed with 500: the till is") && !text.contains('\x1b'), "{text}");
}
