//! A bird's mailbox. Its limits give callers backpressure: if it is full, calls fail with
//! `Overloaded` or wait.

use std::collections::VecDeque;

use flock_proto::{CallId, NestId};

use crate::cluster::delivery::envelope::Envelope;

#[derive(Clone, Copy, Debug)]
pub(crate) struct InboxLimits {
    /// The maximum number of queued calls and casts.
    pub(crate) messages: usize,
    /// The maximum total size of messages from other nests, in bytes. An empty mailbox accepts one
    /// message of any size.
    pub(crate) bytes: usize,
}

/// What to do with a message, while the mailbox is searched for one to take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pick {
    Take,
    /// The message stays, and later ones may overtake it.
    Skip,
    /// The message stays, and so do all later ones.
    Stop,
}

/// Messages in order of arrival. Usually at most one message is waiting, so the first one is stored
/// inline. This avoids an allocation, and saves cache misses for birds that are rarely called.
#[derive(Default)]
pub(crate) struct Inbox {
    first: Option<Envelope>,
    /// The messages after the first one. Always empty while `first` is `None`.
    rest: Option<Box<Rest>>,
}

#[derive(Default)]
struct Rest {
    envelopes: VecDeque<Envelope>,
    /// The sum of [`Envelope::bytes`] of all `envelopes`.
    bytes: usize,
}

impl Rest {
    #[inline]
    fn pop(&mut self) -> Option<Envelope> {
        let envelope = self.envelopes.pop_front();
        // `self.bytes` is usually 0, because short messages aren't counted. In that case, don't
        // call `Envelope::bytes`, which costs a memory access.
        if self.bytes > 0 {
            self.bytes -= envelope.as_ref().map_or(0, Envelope::bytes);
        }
        envelope
    }
}

impl Inbox {
    pub(crate) const fn first(&self) -> Option<&Envelope> {
        self.first.as_ref()
    }

    pub(crate) fn len(&self) -> usize {
        usize::from(self.first.is_some())
            + self.rest.as_ref().map_or(0, |rest| rest.envelopes.len())
    }

    #[inline]
    pub(crate) const fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    #[inline]
    pub(crate) fn has_room(&self, envelope: &Envelope, limits: InboxLimits) -> bool {
        let bytes = envelope.bytes();
        self.len() < limits.messages
            && (bytes == 0 || self.is_empty() || self.bytes().saturating_add(bytes) <= limits.bytes)
    }

    fn bytes(&self) -> usize {
        self.first.as_ref().map_or(0, Envelope::bytes)
            + self.rest.as_ref().map_or(0, |rest| rest.bytes)
    }

    #[inline(always)]
    pub(crate) fn push(&mut self, envelope: Envelope) {
        match &self.first {
            None => self.first = Some(envelope),
            Some(_) => {
                let rest = self.rest.get_or_insert_default();
                rest.bytes += envelope.bytes();
                rest.envelopes.push_back(envelope);
            }
        }
    }

    #[inline(always)]
    pub(crate) fn pop(&mut self) -> Option<Envelope> {
        match &mut self.rest {
            None => self.first.take(),
            Some(rest) => std::mem::replace(&mut self.first, rest.pop()),
        }
    }

    pub(super) fn push_front(&mut self, envelope: Envelope) {
        if let Some(second) = self.first.replace(envelope) {
            let rest = self.rest.get_or_insert_default();
            rest.bytes += second.bytes();
            rest.envelopes.push_front(second);
        }
    }

    pub(super) fn position(&self, pick: impl Fn(&Envelope) -> Pick) -> Option<usize> {
        let (at, pick) = self.iter().map(pick).enumerate().find(|(_, pick)| *pick != Pick::Skip)?;
        (pick == Pick::Take).then_some(at)
    }

    pub(super) fn take_at(&mut self, at: usize) -> Option<Envelope> {
        let Some(at) = at.checked_sub(1) else { return self.pop() };
        let rest = self.rest.as_mut()?;
        rest.envelopes.remove(at).inspect(|envelope| rest.bytes -= envelope.bytes())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Envelope> {
        self.first.iter().chain(self.rest.iter().flat_map(|rest| &rest.envelopes))
    }

    pub(crate) fn take_call(&mut self, origin: NestId, id: CallId) -> Option<Envelope> {
        let is_wanted = |envelope: &Envelope| {
            let info = envelope.info();
            info.is_call && (info.origin, info.id) == (origin, id)
        };
        self.take_if(is_wanted).pop()
    }

    /// Removes all messages.
    pub(crate) fn take(&mut self) -> Vec<Envelope> {
        let rest = self.rest.take().map_or_else(VecDeque::new, |rest| rest.envelopes);
        self.first.take().into_iter().chain(rest).collect()
    }

    /// Removes and returns the messages for which `goes` returns `true`. Usually there are none.
    pub(crate) fn take_if(&mut self, goes: impl Fn(&Envelope) -> bool) -> Vec<Envelope> {
        if !self.iter().any(&goes) {
            return Vec::new();
        }
        let (gone, stay): (Vec<_>, Vec<_>) = self.take().into_iter().partition(goes);
        stay.into_iter().for_each(|envelope| self.push(envelope));
        gone
    }
}
