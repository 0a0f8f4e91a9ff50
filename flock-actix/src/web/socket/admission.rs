//! Decides whether a request gets its WebSocket.

use std::sync::atomic::{AtomicBool, Ordering};

use flock_proto::Shown;

use crate::error::HttpError;
use crate::web::socket::Socket;

/// The headers that say where a request comes from, and where it goes.
#[derive(Debug)]
pub(super) struct Origins {
    origin: Option<String>,
    /// A page can't set these for a WebSocket, so both can be trusted.
    hosts: [Option<String>; 2],
}

impl Origins {
    pub(super) fn read<'a>(header: impl Fn(&str) -> Option<&'a [u8]>) -> Self {
        let text = |name| header(name).map(|it| String::from_utf8_lossy(it).into_owned());
        Self { origin: text("origin"), hosts: ["host", "x-forwarded-host"].map(text) }
    }

    /// Programs other than browsers send no origin, and have no cookies of the user's.
    pub(super) fn check<B>(&self, socket: &Socket<B>) -> Result<(), HttpError> {
        let Some(origin) = &self.origin else { return Ok(()) };
        let host = origin.strip_prefix("https://").or_else(|| origin.strip_prefix("http://"));
        let is_own = |own: &String| host.is_some_and(|host| host.eq_ignore_ascii_case(own));
        let is_listed = socket.origins.iter().any(|it| it.eq_ignore_ascii_case(origin));
        if is_listed || self.hosts.iter().flatten().any(is_own) {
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
        Err(HttpError::new(403, "the page comes from another origin"))
    }
}

/// The answer to an ordinary request. The client makes one to learn whether the user's handler refuses it,
/// because a browser hides the status of a failed handshake.
pub(super) fn no_handshake() -> HttpError {
    HttpError::new(
        426,
        "this is a WebSocket; a proxy must pass on the headers Upgrade and Connection",
    )
}
