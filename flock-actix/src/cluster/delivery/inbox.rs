//! A bird's mailbox. It takes messages as long as the nest's budget for them lasts.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use flock_proto::{CallId, NestId, Time};

use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::memory::messages::{MessageBudget, QueueCharge};

/// An empty mailbox keeps room for at most this many messages.
const KEPT_CAPACITY: usize = 1024;

/// A cancelled call is searched among this many of the latest messages.
const SEARCHED: usize = 4096;

/// How often the mailbox of a bird that doesn't run is searched for calls that their local callers have given up.
const SEARCH_EVERY: Duration = Duration::from_millis(250);

/// What to do with a message, while the mailbox is searched for one to take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pick {
    Take,
    /// The message stays, and later ones may overtake it.
    Skip,
    /// The message stays, and so do all later ones.
    Stop,
}

/// Messages in order of arrival. Usually at most one message is waiting, so a small one that finds the mailbox empty is
/// stored inline. This avoids an allocation, and saves cache misses for birds that are rarely called.
#[derive(Default)]
pub(crate) struct Inbox {
    first: Option<Envelope>,
    rest: Option<Box<Rest>>,
}

struct Rest {
    /// Each message with its size.
    envelopes: VecDeque<(Envelope, usize)>,
    bytes: usize,
    charge: QueueCharge,
    /// None of the first `checked` messages is overdue before `next_due`.
    checked: usize,
    next_due: Time,
}

impl Rest {
    #[inline(always)]
    fn push(&mut self, envelope: Envelope, size: usize) {
        self.envelopes.push_back((envelope, size));
        self.bytes += size;
        self.charge.set(self.bytes);
    }

    /// Notes that a message of this size has left.
    #[inline(always)]
    fn removed(&mut self, (envelope, size): (Envelope, usize)) -> Envelope {
        (self.bytes, self.checked) = (self.bytes - size, 0);
        self.charge.set(self.bytes);
        if self.bytes == 0 && self.envelopes.capacity() > KEPT_CAPACITY {
            self.envelopes.shrink_to_fit();
        }
        envelope
    }
}

impl Inbox {
    pub(crate) fn first(&self) -> Option<&Envelope> {
        self.iter().next()
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        usize::from(self.first.is_some())
            + self.rest.as_ref().map_or(0, |rest| rest.envelopes.len())
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.first.is_none() && self.bytes() == 0
    }

    /// The size of the messages, apart from an inline one.
    #[inline]
    pub(super) fn bytes(&self) -> usize {
        self.rest.as_ref().map_or(0, |rest| rest.bytes)
    }

    /// Appends a message, or returns it if there is no room. `content` is what a typed message holds on the heap, as far
    /// as that is known.
    #[inline(always)]
    pub(super) fn push(
        &mut self,
        envelope: Envelope,
        content: usize,
        budget: &Arc<MessageBudget>,
    ) -> Result<(), Envelope> {
        if self.is_empty() && !envelope.is_large() {
            self.first = Some(envelope);
            return Ok(());
        }
        let size = envelope.size() + content;
        let rest = self.rest(budget);
        if !budget.admits(rest.bytes, size, || !envelope.info().is_call) {
            return Err(envelope);
        }
        rest.push(envelope, size);
        Ok(())
    }

    /// Appends one of Flock's own small messages, which must not be refused.
    pub(super) fn push_anyway(&mut self, envelope: Envelope, budget: &Arc<MessageBudget>) {
        let size = envelope.size();
        self.rest(budget).push(envelope, size);
    }

    #[inline(always)]
    fn rest(&mut self, budget: &Arc<MessageBudget>) -> &mut Rest {
        self.rest.get_or_insert_with(|| {
            let charge = QueueCharge::new(budget);
            Box::new(Rest {
                envelopes: VecDeque::new(),
                bytes: 0,
                charge,
                checked: 0,
                next_due: Time::NEVER,
            })
        })
    }

    #[inline(always)]
    pub(crate) fn pop(&mut self) -> Option<Envelope> {
        self.first.take().or_else(|| {
            let rest = self.rest.as_mut()?;
            rest.envelopes.pop_front().map(|next| rest.removed(next))
        })
    }

    pub(super) fn push_front(&mut self, envelope: Envelope, budget: &Arc<MessageBudget>) {
        if let Some(second) = self.first.replace(envelope) {
            let (size, rest) = (second.size(), self.rest(budget));
            rest.push(second, size);
            rest.envelopes.rotate_right(1);
            rest.checked = 0;
        }
    }

    pub(super) fn position(&self, pick: impl Fn(&Envelope) -> Pick) -> Option<usize> {
        let (at, pick) = self.iter().map(pick).enumerate().find(|(_, pick)| *pick != Pick::Skip)?;
        (pick == Pick::Take).then_some(at)
    }

    pub(super) fn take_at(&mut self, at: usize) -> Option<Envelope> {
        let Some(at) = at.checked_sub(self.first.is_some().into()) else {
            return self.first.take();
        };
        let rest = self.rest.as_mut()?;
        rest.envelopes.remove(at).map(|taken| rest.removed(taken))
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Envelope> {
        let rest = self.rest.iter().flat_map(|rest| &rest.envelopes);
        self.first.iter().chain(rest.map(|(envelope, _)| envelope))
    }

    /// How many messages the bird must take to have had all casts.
    pub(crate) fn up_to_last_cast(&self) -> usize {
        let after = self.iter().rev().position(Envelope::counts_if_lost);
        after.map_or(0, |after| self.len() - after)
    }

    pub(super) fn take_call(&mut self, origin: NestId, id: CallId) -> Option<Envelope> {
        let is_wanted = |envelope: &Envelope| {
            let info = envelope.info();
            info.is_call && (info.origin, info.id) == (origin, id)
        };
        let after = self.iter().rev().take(SEARCHED).position(is_wanted)?;
        self.take_at(self.len() - after - 1)
    }

    /// Removes all messages.
    pub(super) fn take(&mut self) -> Vec<Envelope> {
        let rest = self
            .rest
            .take()
            .map(|mut rest| std::mem::take(&mut rest.envelopes))
            .unwrap_or_default();
        self.first
            .take()
            .into_iter()
            .chain(rest.into_iter().map(|(envelope, _)| envelope))
            .collect()
    }

    /// Removes and returns the messages for which `goes` returns `true`. Usually there are none.
    pub(crate) fn take_if(&mut self, goes: impl Fn(&Envelope) -> bool) -> Vec<Envelope> {
        let mut gone = Vec::from_iter(self.first.take_if(|first| goes(first)));
        if let Some(rest) = &mut self.rest
            && rest.envelopes.iter().any(|(envelope, _)| goes(envelope))
        {
            let (taken, kept): (VecDeque<_>, _) =
                rest.envelopes.drain(..).partition(|(envelope, _)| goes(envelope));
            rest.envelopes = kept;
            gone.extend(taken.into_iter().map(|taken| rest.removed(taken)));
        }
        gone
    }

    /// Removes the messages that can't wait until `until`, or whose caller has gone. A message is examined again only
    /// when one is due, so casts that wait cost no time.
    pub(crate) fn take_overdue(&mut self, until: Time) -> Vec<Envelope> {
        let mut is_any_due = self.first.as_ref().is_some_and(|first| first.is_over(until));
        if let Some(rest) = &mut self.rest {
            if rest.checked == 0 || until >= rest.next_due {
                (rest.checked, rest.next_due) = (0, Time::NEVER);
            }
            for (envelope, _) in rest.envelopes.range(rest.checked..) {
                is_any_due |= envelope.is_over(until);
                let deadline = envelope.info().deadline;
                let due = if deadline == Time::NEVER { until + SEARCH_EVERY } else { deadline };
                rest.next_due = rest.next_due.min(due);
            }
            rest.checked = rest.envelopes.len();
        }
        if is_any_due { self.take_if(|envelope| envelope.is_over(until)) } else { Vec::new() }
    }

    /// Sorts the messages by their numbers, which restores each sender's order.
    pub(super) fn sort(&mut self, budget: &Arc<MessageBudget>) {
        let key = |envelope: &Envelope| envelope.info().number;
        if self.iter().map(key).is_sorted() {
            return;
        }
        let first = self.first.take();
        let rest = self.rest(budget);
        if let Some(first) = first {
            let size = first.size();
            rest.push(first, size);
            rest.envelopes.rotate_right(1);
        }
        rest.envelopes.make_contiguous().sort_by_key(|(envelope, _)| key(envelope));
        rest.checked = 0;
    }
}
