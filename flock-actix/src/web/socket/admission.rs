//! Decides whether a request gets its WebSocket.

use std::sync::atomic::{AtomicBool, Ordering};

use flock_proto::Shown;

use crate::base::error::HttpError;
use crate::web::socket::Socket;

const OTHER_ORIGIN: &str = "the page comes from another origin, or a proxy has replaced the header Host; \
    pass Host on (nginx: `proxy_set_header Host $http_host`; Vite: no `changeOrigin`), or use \
    `Socket::allow_origin`";

const NO_UPGRADE: &str = "this is a WebSocket; a proxy must pass on the headers Upgrade and Connection, \
    and with HTTP/2, a route of axum needs `any` instead of `get`";

/// The headers that say where a request comes from, and where it goes.
#[derive(Debug)]
pub(super) struct Origins {
    origin: Option<String>,
    referrer: Option<String>,
    /// A page can't set these for a WebSocket, so both can be trusted.
    hosts: [Option<String>; 2],
}

impl Origins {
    pub(super) fn read<'a>(header: impl Fn(&str) -> Option<&'a [u8]>) -> Self {
        let text = |name| header(name).map(|value| String::from_utf8_lossy(value).into_owned());
        Self {
            origin: text("origin"),
            referrer: text("referer"),
            hosts: ["host", "x-forwarded-host"].map(text),
        }
    }

    /// Programs other than browsers send no origin, and have no cookies of the user's.
    pub(super) fn check<B>(&self, socket: &Socket<B>) -> Result<(), HttpError> {
        let Some(origin) = &self.origin else { return Ok(()) };
        if self.allows(origin, socket) {
            return Ok(());
        }
        // Only once, because any site can cause it.
        static HAS_WARNED: AtomicBool = AtomicBool::new(false);
        if !HAS_WARNED.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                target: "flock_actix::web",
                "a socket is refused, because its page comes from {}, and the request goes to {}; let \
                 your proxy pass on the header Host with its port, or use `Socket::allow_origin`",
                Shown(origin),
                Shown(self.hosts[0].as_deref().unwrap_or_default()),
            );
        }
        Err(HttpError::new(403, OTHER_ORIGIN))
    }

    /// The answer to an ordinary request. The client makes one to learn why it is refused, because a browser hides
    /// the status of a failed handshake. Such a request has its page's origin only as the referrer.
    pub(super) fn no_handshake<B>(&self, socket: &Socket<B>) -> HttpError {
        match self.origin.as_deref().or(self.referrer.as_deref().map(origin_of)) {
            // Not 403, after which the client would never reconnect. This check may be wrong, because a proxy may
            // give handshakes other headers than this request.
            Some(origin) if !self.allows(origin, socket) => HttpError::new(421, OTHER_ORIGIN),
            _ => HttpError::new(426, NO_UPGRADE),
        }
    }

    fn allows<B>(&self, origin: &str, socket: &Socket<B>) -> bool {
        let (host, default_port) = match origin.split_once("://") {
            Some(("https", host)) => (Some(host), ":443"),
            Some(("http", host)) => (Some(host), ":80"),
            _ => (None, ""),
        };
        let is_same = |one: &str, other: &str| {
            one.trim_end_matches(default_port)
                .eq_ignore_ascii_case(other.trim_end_matches(default_port))
        };
        let is_own = |host| self.hosts.iter().flatten().any(|own| is_same(own, host));
        host.is_some_and(is_own) || socket.origins.iter().any(|listed| is_same(listed, origin))
    }
}

fn origin_of(url: &str) -> &str {
    url.match_indices('/').nth(2).map_or(url, |(path, _)| &url[..path])
}
