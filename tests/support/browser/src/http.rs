//! A blocking HTTP client.

use ureq::http::{Request, Response};

use crate::PATIENCE;

/// The header of a request with a JSON body.
pub const JSON: (&str, &str) = ("content-type", "application/json");

/// Sends a GET request, or a POST request if there is a body.
pub fn open(url: &str, headers: &[(&str, &str)], body: &str) -> Response<ureq::Body> {
    let config = ureq::config::Config::builder().http_status_as_error(false).proxy(None);
    let agent = config.timeout_global(Some(2 * PATIENCE)).build().new_agent();
    let request = headers
        .iter()
        .fold(Request::get(url), |request, (name, value)| request.header(*name, *value));
    let response = match body {
        "" => agent.run(request.body(()).unwrap()),
        body => agent.run(request.method("POST").body(body).unwrap()),
    };
    response.unwrap_or_else(|error| panic!("{url}: {error}"))
}

/// Like [`open`], but returns the status and the whole body.
pub fn fetch(url: &str, headers: &[(&str, &str)], body: &str) -> (u16, String) {
    let mut response = open(url, headers, body);
    (response.status().as_u16(), response.body_mut().read_to_string().unwrap())
}
