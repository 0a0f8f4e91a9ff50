//! Acknowledgements: how the reader of a data link tells the peer what has arrived, so that the peer can free it.
//!
//! An acknowledgement is a frame like any other. It is sent after [`WINDOW`] bytes, or else [`DELAY`] after a frame.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use crate::base::runtime::lock;
use crate::cluster::transport::frame::WIRE;
use crate::cluster::transport::interface::UnhandledCast;
use crate::cluster::transport::link::Link;
use crate::cluster::transport::links::Links;

const ACK: u8 = 199;

const WINDOW: u64 = 64 * 1024;
const DELAY: Duration = Duration::from_millis(20);

/// What has arrived over a data link.
#[derive(Debug, Default)]
pub(super) struct Inflow {
    /// Held by the link's reader, so that the reader of a new connection waits for the end of the old one.
    pub(super) reader: tokio::sync::Mutex<()>,
    /// The position after the last frame that was dispatched.
    received: AtomicU64,
    pub(super) unhandled_casts: UnhandledCast,
    /// What the last acknowledgement has said.
    acknowledged: AtomicU64,
    reported_casts: AtomicUsize,
    /// Whether the link is among the [`DueAcks`].
    is_due: AtomicBool,
}

/// The links that must send an acknowledgement soon.
#[derive(Default)]
pub(super) struct DueAcks {
    links: Mutex<Vec<Arc<Link>>>,
    is_any: Notify,
}

/// An acknowledgement that has arrived.
pub(super) struct Ack {
    pub(super) position: u64,
    pub(super) unhandled_casts: u32,
}

impl Ack {
    /// `None` for any other frame.
    #[inline(always)]
    pub(super) fn decode(frame: &[u8]) -> Option<Self> {
        let (position, rest) = frame.strip_prefix(&[WIRE, ACK])?.split_first_chunk()?;
        let unhandled_casts = u32::from_le_bytes(*rest.first_chunk()?);
        Some(Self { position: u64::from_le_bytes(*position), unhandled_casts })
    }
}

impl Inflow {
    pub(super) fn received(&self) -> u64 {
        self.received.load(SeqCst)
    }

    /// Whether the peer lacks news.
    fn has_changed(&self) -> bool {
        self.received() != self.acknowledged.load(SeqCst)
            || self.unhandled_casts.clones() != self.reported_casts.load(SeqCst)
    }
}

impl Link {
    pub(super) fn send_ack(&self) {
        // In this order, so that the count includes each cast before the position.
        let (position, casts) = (self.inflow.received(), self.inflow.unhandled_casts.clones());
        self.inflow.acknowledged.store(position, SeqCst);
        self.inflow.reported_casts.store(casts, SeqCst);
        let casts = u32::try_from(casts).unwrap_or(u32::MAX);
        let frame = [&[WIRE, ACK][..], &position.to_le_bytes(), &casts.to_le_bytes()].concat();
        self.buffer.append_ack(self.send_times.mark(self.clock.now()), &frame);
    }
}

impl Links {
    /// Notes that the frames up to `position` were dispatched. Acknowledgements alone need none in return.
    pub(super) fn note_dispatched(&self, link: &Arc<Link>, position: u64, only_acks: bool) {
        link.inflow.received.store(position, SeqCst);
        if position >= link.inflow.acknowledged.load(SeqCst) + WINDOW {
            link.send_ack();
        }
        if !only_acks {
            self.ack_soon(link);
        }
    }

    fn ack_soon(&self, link: &Arc<Link>) {
        if !link.inflow.is_due.load(SeqCst) && !link.inflow.is_due.swap(true, SeqCst) {
            lock(&self.due_acks.links).push(link.clone());
            self.due_acks.is_any.notify_one();
        }
    }

    /// Sends the acknowledgements that are due, until the links are closed.
    pub(super) async fn send_acks(self: Arc<Self>) {
        loop {
            self.due_acks.is_any.notified().await;
            tokio::time::sleep(DELAY).await;
            let due = std::mem::take(&mut *lock(&self.due_acks.links));
            for link in due.iter().filter(|link| !link.has_ended()) {
                link.inflow.is_due.store(false, SeqCst);
                if link.inflow.has_changed() {
                    link.send_ack();
                }
                if link.inflow.reported_casts.load(SeqCst) > 0 {
                    self.ack_soon(link);
                }
            }
        }
    }
}
