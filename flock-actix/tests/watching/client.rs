//! Requests to the HTTP server of a nest.

use flock_actix::Flock;
pub(crate) use flock_browser::{JSON, Server, fetch, is_available, is_installed, open, poll};
use serde_json::Value;

pub(crate) const TOKEN: &str = "0123456789abcdef";
pub(crate) const BEARER: (&str, &str) = ("authorization", "Bearer 0123456789abcdef");

pub(crate) fn url(nest: &Flock, path: &str) -> String {
    format!("http://{}{path}", nest.http_address().expect("the nest serves HTTP"))
}

pub(crate) fn api(nest: &Flock, path: &str) -> Value {
    serde_json::from_str(&fetch(&url(nest, &format!("/api/{path}")), &[BEARER], "").1).unwrap()
}
