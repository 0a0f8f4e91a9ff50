//! Serves the client for browsers.

/// A handler that serves the client of a [`Socket`](crate::web::Socket). Needs the feature `actix-ws` or
/// `axum-ws`.
///
/// Give it a route, as in `.route("/flock.js", get(client_script))`.
pub async fn client_script() -> ClientScript {
    ClientScript
}

/// The response with the client for browsers: one ES module, with its types in JSDoc.
#[derive(Clone, Copy, Debug)]
pub struct ClientScript;

impl ClientScript {
    /// The module's text, for another server. For a bundler, the crate's folder `client` is an npm package.
    pub const SOURCE: &str = include_str!("../../../client/client.js");

    pub(super) const HEADERS: [(&str, &str); 2] =
        [("content-type", "text/javascript; charset=utf-8"), ("cache-control", "no-cache")];
}
