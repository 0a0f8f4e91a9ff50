//! Handlers of axum on tokio's runtime: a call, a feed, a report by sqlx, and an error.

mod service;

use std::time::Duration;

use anyhow::Result;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use axum::response::Response;
use futures_util::StreamExt as _;
use harness::{PATIENCE, TempDir};
use tokio::time::{sleep, timeout};
use tower::ServiceExt as _;

async fn send(router: &Router, method: &str, path: &str) -> Result<Response> {
    let request = Request::builder().method(method).uri(path).body(Body::empty())?;
    Ok(tokio::spawn(router.clone().oneshot(request)).await??)
}

async fn text(router: &Router, method: &str, path: &str) -> Result<String> {
    let response = send(router, method, path).await?;
    let (status, body) = (response.status().as_u16(), to_bytes(response.into_body(), 1024).await?);
    Ok(format!("{status} {}", str::from_utf8(&body)?))
}

#[tokio::test(flavor = "multi_thread")]
async fn axum_calls_and_follows_a_bird_and_sqlx_reads_its_view() -> Result<()> {
    let folder = TempDir::new()?;
    let url = format!("sqlite:{}", folder.path().join("blog.db").display());
    let (flock, router) = service::app(&url).await?;
    let scenario = async {
        let response = send(&router, "GET", "/posts/7/likes").await?;
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        assert_eq!(text(&router, "POST", "/posts/7/likes").await?, "200 1");
        let mut events = response.into_body().into_data_stream();
        while events.next().await.expect("the stream is open")? != "data: {\"event\":1}\n\n" {}

        assert_eq!(text(&router, "POST", "/posts/8/likes").await?, "200 1");
        while text(&router, "GET", "/likes").await? != "200 2" {
            sleep(Duration::from_millis(20)).await; // the view may still be new
        }
        flock.leave().await?;
        let answer = text(&router, "POST", "/posts/7/likes").await?;
        assert!(answer.starts_with("503 unavailable"), "{answer}");
        Ok(())
    };
    timeout(2 * PATIENCE, scenario).await?
}
