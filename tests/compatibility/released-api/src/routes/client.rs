//! An HTTP client for a nest's routes.

use std::time::{Duration, Instant};

use flock_actix::Flock;
use serde_json::Value;

use crate::PATIENCE;

pub(crate) const TOKEN: &str = "0123456789abcdef";

type Response = ureq::http::Response<ureq::Body>;

pub(crate) fn get(nest: &Flock, route: &str) -> Value {
    json_of(request(nest, "GET", route, ""))
}

pub(crate) fn json_of(response: Response) -> Value {
    serde_json::from_reader(response.into_body().into_reader()).expect("the body is JSON")
}

pub(crate) fn request(nest: &Flock, method: &str, route: &str, body: &str) -> Response {
    let client = ureq::Agent::config_builder().http_status_as_error(false).proxy(None);
    let client = client.timeout_global(Some(PATIENCE)).build().new_agent();
    let request = ureq::http::Request::builder()
        .method(method)
        .uri(format!("http://{}/{route}", nest.http_address().expect("the nest serves HTTP")))
        .header("authorization", format!("Bearer {TOKEN}"))
        .header("content-type", "application/json");
    let response = match body {
        "" => client.run(request.body(()).expect("a valid request")),
        body => client.run(request.body(body).expect("a valid request")),
    };
    response.unwrap_or_else(|error| panic!("{method} {route}: {error}"))
}

/// Repeats `attempt` until it succeeds.
#[track_caller]
pub(crate) fn until<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let begun = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(why) => assert!(begun.elapsed() < PATIENCE, "{why}"),
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}
