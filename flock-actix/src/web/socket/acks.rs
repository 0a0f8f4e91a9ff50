//! Holds acknowledgements back until the client has the events of their commands.
//!
//! A command's answer and its events come by different ways. So when a command has ended, the socket asks the
//! bird how far its feed is, and sends the acknowledgement once it has got there. One question covers all commands that
//! have ended before it.

use std::collections::VecDeque;
use std::task::{Context, Poll, ready};

use bytes::Bytes;

use crate::feeds::upstream::Place;
use crate::runtime::tasks::BoxFuture;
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
    place: Sought,
}

enum Sought {
    Asked(BoxFuture<'static, Place>),
    Found(Place),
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
                place: Sought::Asked(feed.reader().locate()),
            })
        });
        if let Sought::Asked(question) = &mut barrier.place {
            barrier.place = Sought::Found(ready!(question.as_mut().poll(cx)));
        }
        if !matches!(barrier.place, Sought::Found(place) if feed.has_reached(place)) {
            return Poll::Pending;
        }
        let covers = barrier.covers;
        self.barrier = None;
        Poll::Ready(covers)
    }
}
