//! Handlers of axum on tokio's runtime: calls with keys, a feed, a report by sqlx, errors, and the shutdown.

mod service;
mod shutdown;

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use axum::response::Response;
use axum::routing::post;
use flock_actix::Flock;
use flock_actix::calls::CallError;
use flock_actix::web::{HttpError, IdempotencyKey};
use futures_util::StreamExt as _;
use harness::{PATIENCE, TempDir};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Barrier;
use tokio::time::{sleep, timeout};
use tower::ServiceExt as _;

use crate::handlers::service::{Post, PostCalls as _};

async fn blog(folder: &TempDir) -> Result<(Flock, Router)> {
    service::app(&format!("sqlite:{}", folder.path().join("blog.db").display())).await
}

async fn send(router: &Router, request: Request<Body>) -> Result<Response> {
    Ok(tokio::spawn(router.clone().oneshot(request)).await??)
}

fn get(path: &str) -> Result<Request<Body>> {
    Ok(Request::get(path).body(Body::empty())?)
}

fn post_with(key: Option<&str>, path: &str) -> Result<Request<Body>> {
    let request = Request::post(path);
    let request = key
        .into_iter()
        .fold(request, |request, key| request.header("Idempotency-Key", key.as_bytes()));
    Ok(request.body(Body::empty())?)
}

async fn text(router: &Router, request: Request<Body>) -> Result<String> {
    let response = send(router, request).await?;
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), 1024).await?;
    Ok(format!("{status} {}", str::from_utf8(&body)?))
}

#[tokio::test(flavor = "multi_thread")]
async fn axum_calls_and_follows_a_bird_and_sqlx_reads_its_view() -> Result<()> {
    let folder = TempDir::new()?;
    let (flock, router) = blog(&folder).await?;
    let scenario = async {
        let response = send(&router, get("/posts/7/likes")?).await?;
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        assert_eq!(text(&router, post_with(Some("a"), "/posts/7/likes")?).await?, "200 1");
        let mut events = response.into_body().into_data_stream();
        while events.next().await.expect("the stream is open")? != "data: {\"event\":1}\n\n" {}

        assert_eq!(text(&router, post_with(Some("a"), "/posts/8/likes")?).await?, "200 1");
        while text(&router, get("/likes")?).await? != "200 2" {
            sleep(Duration::from_millis(20)).await; // the view may still be new
        }
        flock.leave().await?;
        let answer = text(&router, post_with(Some("b"), "/posts/7/likes")?).await?;
        assert!(answer.starts_with("503 unavailable"), "{answer}");
        Ok(())
    };
    timeout(2 * PATIENCE, scenario).await?
}

#[tokio::test]
async fn a_request_takes_effect_once_for_each_key_and_never_without_one() -> Result<()> {
    let folder = TempDir::new()?;
    let (flock, router) = blog(&folder).await?;
    for (key, expected) in [
        (Some("a"), "200 1"),
        (None, "400 the header Idempotency-Key is missing\n"),
        (Some(""), "400 an idempotency key must have 1 to 255 bytes\n"),
        (Some(&*"b".repeat(256)), "400 an idempotency key must have 1 to 255 bytes\n"),
        (Some("ä"), "200 2"),
        (Some("a"), "200 1"),
    ] {
        assert_eq!(text(&router, post_with(key, "/posts/7/likes")?).await?, expected, "{key:?}");
    }
    flock.leave().await?;
    Ok(())
}

#[tokio::test]
async fn a_key_can_be_optional_and_an_error_hides_its_text() -> Result<()> {
    let handler = async |key: Option<IdempotencyKey>| match key {
        Some(key) => Ok(key.as_ref().to_vec()),
        None => Err(CallError::NotDecodable("a secret".into())),
    };
    let router = Router::new().route("/", post(handler));
    assert_eq!(text(&router, post_with(Some("a"), "/")?).await?, "200 a");
    assert_eq!(text(&router, post_with(None, "/")?).await?, "500 internal error\n");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn after_sigterm_a_request_still_reaches_its_bird_and_an_open_stream_ends() -> Result<()> {
    let folder = TempDir::new()?;
    let (flock, router) = blog(&folder).await?;
    let meeting = Arc::new(Barrier::new(2));
    let with_test = meeting.clone();
    let bird = flock.by_id::<Post>(7)?;
    let slow = async move || {
        with_test.wait().await;
        with_test.wait().await;
        Ok::<_, HttpError>(bird.like().await?.to_string())
    };
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let server = tokio::spawn(shutdown::serve(flock, listener, router.route("/slow", post(slow))));
    let client = reqwest::Client::builder().no_proxy().build()?;
    let scenario = async {
        let stream = client.get(format!("http://{address}/posts/7/likes")).send().await?;
        let request = tokio::spawn(client.post(format!("http://{address}/slow")).send());
        meeting.wait().await;

        Command::new("sh").args(["-c", "kill -TERM $PPID"]).status()?;
        while TcpStream::connect(address).await.is_ok() {
            sleep(Duration::from_millis(10)).await;
        }
        meeting.wait().await;
        assert_eq!(request.await??.text().await?, "1");
        server.await??;
        let events = stream.text().await?;
        assert!(!events.contains(r#"{"event":1}"#), "it has waited for the request: {events}");
        assert!(events.contains(r#"{"end":"unavailable; try again later"}"#), "{events}");
        Ok(())
    };
    timeout(3 * PATIENCE, scenario).await?
}
