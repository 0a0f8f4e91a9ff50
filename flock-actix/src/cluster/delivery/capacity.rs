//! How many messages one bird's mailbox holds, and how long its casts may wait.
//!
//! An actor enlarges its mailbox with actix's `set_mailbox_capacity`, usually in `started`. Until that has run, the
//! capacity is unknown, and the mailbox takes up to [`LARGEST`] messages. So it loses neither a burst that starts a
//! bird on demand, nor the full mailbox of a bird that has moved here.

use std::time::Duration;

use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase, State};
use crate::cluster::delivery::call_info::counts_if_lost;
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::inbox::InboxLimits;
use crate::cluster::delivery::receive::FULL_INBOXES;

/// The capacity while it is unknown, and if the actor has set 0, which in actix means no limit.
const LARGEST: usize = 1 << 20;

/// How much the deadline of a cast is extended if its mailbox `keeps_casts`. The longest deadline that a frame can
/// carry is 71 minutes.
const KEPT_FOR: Duration = Duration::from_hours(1);

/// What an actor has asked of its mailbox. It outlasts the bird's crashes.
#[derive(Clone, Copy, Default)]
pub(super) struct Capacity {
    messages: usize,
    /// Whether casts may wait beyond their usual deadline.
    keeps_casts: bool,
}

impl BirdEntry {
    /// Enlarges the mailbox to the capacity of the actor's own actix mailbox, if that is larger.
    #[inline]
    pub(crate) fn raise_mailbox(&self, of_actor: usize) {
        let messages = if of_actor == 0 { LARGEST } else { of_actor };
        if messages > self.home.settings.inbox.messages {
            self.with(|state| state.raise(messages));
        }
    }

    /// Lets casts wait beyond their usual deadline.
    pub(crate) fn keep_casts(&self) {
        self.with(State::keep_casts);
    }
}

impl State {
    #[cold]
    fn raise(&mut self, messages: usize) {
        if messages > self.capacity().messages {
            self.rare().capacity.messages = messages;
            // Otherwise the casts at the end of a long queue would expire before they are handled.
            self.keep_casts();
            self.notify_of_room();
        }
    }

    fn keep_casts(&mut self) {
        if !std::mem::replace(&mut self.rare().capacity.keeps_casts, true) {
            for mut envelope in self.inbox.take() {
                keep_if_cast(&mut envelope);
                self.inbox.push(envelope);
            }
        }
    }

    /// Whether the mailbox has room for this message. If so, prepares the message for its wait.
    #[inline(always)]
    pub(super) fn admit(&self, envelope: &mut Envelope, plane: &DataPlane) -> bool {
        let has_room = self.inbox.has_room(envelope, plane.settings.inbox)
            || self.admit_beyond_default(envelope, plane);
        if has_room && self.capacity().keeps_casts {
            keep_if_cast(envelope);
        }
        has_room
    }

    #[cold]
    fn admit_beyond_default(&self, envelope: &mut Envelope, plane: &DataPlane) -> bool {
        let is_unknown =
            matches!(self.phase, BirdPhase::Waiting(_) | BirdPhase::Hatching) && !self.has_taken;
        let messages = self.capacity().messages.max(if is_unknown { LARGEST } else { 0 });
        let bytes = plane.settings.inbox.bytes;
        self.inbox.has_room(envelope, InboxLimits { messages, bytes })
            && plane.waiting_bytes.hold_small(envelope, bytes.saturating_mul(FULL_INBOXES))
    }

    #[inline(always)]
    pub(super) fn is_half_full(&self, default: InboxLimits) -> bool {
        let length = self.inbox.len();
        // A sender may also wait because of the bytes, in a mailbox that is far from full.
        length == default.messages / 2 || (length > 0 && length == self.capacity().messages / 2)
    }

    #[inline(always)]
    fn capacity(&self) -> Capacity {
        self.rare.as_ref().map(|rare| rare.capacity).unwrap_or_default()
    }
}

fn keep_if_cast(envelope: &mut Envelope) {
    let info = envelope.info_mut();
    if counts_if_lost(info.is_call, info.message) {
        info.deadline += KEPT_FOR;
    }
}
