//! Holds acknowledgements back until the client has the events of their commands.
//!
//! A command's answer and its events reach the socket by different paths. So when a command has ended, the socket
//! asks the bird for the feed's current position, and sends the acknowledgement once it has sent all events up to
//! there. One such request covers all commands that have ended before it.

use std::collections::VecDeque;
use std::task::{Context, Poll, ready};

use bytes::Bytes;

use crate::base::runtime::tasks::BoxFuture;
use crate::engine::feeds::upstream::FeedPosition;
use crate::web::socket::downstream::Downstream;

#[derive(Default)]
pub(super) struct Acks {
    waiting: VecDeque<Bytes>,
    /// How many of them may go out.
    free: usize,
    barrier: Option<Box<Barrier>>,
}

struct Barrier {
    /// How many acknowledgements wait for it.
    covers: usize,
    /// The number of snapshots so far. A new one voids the barrier, and may be older than the commands.
    snapshots: u64,
    target: Target,
}

/// The position that the feed must reach.
enum Target {
    Asked(BoxFuture<'static, FeedPosition>),
    Found(FeedPosition),
}

impl Acks {
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn push(&mut self, ack: Bytes) {
        self.waiting.push_back(ack);
    }

    pub(super) fn into_all(self) -> impl Iterator<Item = Bytes> {
        self.waiting.into_iter()
    }

    /// Returns the next acknowledgement that may go out. Poll it again whenever the feed has advanced.
    pub(super) fn poll(&mut self, feed: &Downstream, cx: &mut Context<'_>) -> Poll<Bytes> {
        if self.free == 0 && !self.waiting.is_empty() {
            self.free = ready!(self.poll_barrier(feed, cx));
        }
        self.free = self.free.saturating_sub(1);
        self.waiting.pop_front().map_or(Poll::Pending, Poll::Ready)
    }

    /// Returns how many acknowledgements the feed has caught up with.
    fn poll_barrier(&mut self, feed: &Downstream, cx: &mut Context<'_>) -> Poll<usize> {
        self.barrier.take_if(|barrier| barrier.snapshots != feed.snapshots());
        let barrier = self.barrier.get_or_insert_with(|| {
            Box::new(Barrier {
                covers: self.waiting.len(),
                snapshots: feed.snapshots(),
                target: Target::Asked(feed.reader().locate()),
            })
        });
        if let Target::Asked(question) = &mut barrier.target {
            barrier.target = Target::Found(ready!(question.as_mut().poll(cx)));
        }
        if !matches!(barrier.target, Target::Found(target) if feed.has_reached(target)) {
            return Poll::Pending;
        }
        let covers = barrier.covers;
        self.barrier = None;
        Poll::Ready(covers)
    }
}
