//! A socket's flow control: how fast its client may send, and how far it may fall behind in reading.

use std::mem::take;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, Sleep, sleep, sleep_until};

use crate::web::socket::protocol::Close;

/// The client may send 200 frames a second, and 200 at once. Beyond that, its frames wait unread.
const FRAME_EVERY: Duration = Duration::from_millis(5);
const BURST: Duration = Duration::from_secs(1);

/// Well below the 30 to 60 s after which common proxies cut a silent connection.
const HEARTBEAT: Duration = Duration::from_secs(15);
const MAX_UNANSWERED_BEATS: u8 = 2;

/// How many bytes the client may be behind, and after how many it is asked how far it has read.
const WINDOW: u64 = 256 << 10;
const PING_AFTER: u64 = WINDOW / 4;

pub(super) struct RateLimiter {
    /// When the frames so far would have come at the allowed rate.
    due: Instant,
    pause: Option<Pin<Box<Sleep>>>,
}

impl RateLimiter {
    pub(super) fn new() -> Self {
        Self { due: Instant::now(), pause: None }
    }

    pub(super) fn count(&mut self) {
        let now = Instant::now();
        self.due = self.due.max(now) + FRAME_EVERY;
        if self.due > now + BURST {
            self.pause = Some(Box::pin(sleep_until(self.due - BURST)));
        }
    }

    pub(super) fn poll_allowed(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(cx));
            self.pause = None;
        }
        Poll::Ready(())
    }
}

/// Pings the client. A pong repeats its ping's payload, which is the number of bytes sent before it. So the
/// server knows how far the client has read, whatever the web server and the proxies have buffered.
pub(super) struct Heartbeat {
    timer: Pin<Box<Sleep>>,
    sent: u64,
    pinged: u64,
    confirmed: u64,
    unanswered_beats: u8,
    is_ping_due: bool,
    is_beat_due: bool,
}

impl Heartbeat {
    pub(super) fn new() -> Self {
        Self {
            timer: Box::pin(sleep(HEARTBEAT)),
            sent: 0,
            pinged: 0,
            confirmed: 0,
            unanswered_beats: 0,
            is_ping_due: false,
            is_beat_due: false,
        }
    }

    pub(super) fn tick(&mut self, cx: &mut Context<'_>) -> Result<(), Close> {
        while self.timer.as_mut().poll(cx).is_ready() {
            if self.unanswered_beats == MAX_UNANSWERED_BEATS {
                return Err(Close::SILENT);
            }
            self.unanswered_beats += 1;
            self.is_ping_due = true;
            self.is_beat_due = true;
            self.timer.as_mut().reset(Instant::now() + HEARTBEAT);
        }
        Ok(())
    }

    pub(super) const fn count(&mut self, bytes: usize) {
        self.sent += bytes as u64;
        self.is_ping_due |= self.sent - self.pinged >= PING_AFTER;
    }

    pub(super) const fn is_client_behind(&self) -> bool {
        self.sent - self.confirmed >= WINDOW
    }

    pub(super) fn take_ping(&mut self) -> Option<Bytes> {
        take(&mut self.is_ping_due).then(|| {
            // The ping counts as a byte, so that no two are equal.
            self.sent += 1;
            self.pinged = self.sent;
            Bytes::copy_from_slice(&self.pinged.to_be_bytes())
        })
    }

    /// Whether to show the client's script that the connection works. Scripts can't see pings.
    pub(super) fn take_beat(&mut self) -> bool {
        take(&mut self.is_beat_due)
    }

    pub(super) fn on_pong(&mut self, payload: &[u8]) {
        let read = payload.try_into().map_or(0, u64::from_be_bytes);
        if (self.confirmed + 1..=self.pinged).contains(&read) {
            self.confirmed = read;
            self.unanswered_beats = 0;
        }
    }
}
