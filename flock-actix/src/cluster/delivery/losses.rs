//! Counts the frames, messages and answers that this nest has dropped.

use std::sync::atomic::{AtomicU64, Ordering};

use flock_proto::BirdName;

use crate::base::error::CallError;
use crate::cluster::delivery::call_info::counts_if_lost;
use crate::cluster::delivery::envelope::Envelope;

#[derive(Default)]
pub(crate) struct Losses {
    /// Messages that were rejected because a mailbox or a buffer was full.
    pub(crate) overloaded: AtomicU64,
    bad_frames: AtomicU64,
    lost_casts: AtomicU64,
    lost_answers: AtomicU64,
}

impl Losses {
    /// How many received frames couldn't be decoded since the nest started.
    pub(crate) fn bad_frames(&self) -> u64 {
        self.bad_frames.load(Ordering::Relaxed)
    }

    pub(crate) fn count_bad_frame(&self) {
        self.bad_frames.fetch_add(1, Ordering::Relaxed);
    }

    /// How many casts (messages that need no answer) this nest has dropped without handling them.
    pub(crate) fn lost_casts(&self) -> u64 {
        self.lost_casts.load(Ordering::Relaxed)
    }

    /// Logs and counts a cast that can't be sent.
    pub(crate) fn lose_cast(&self, bird: &BirdName, why: &CallError) {
        tracing::debug!(%bird, "dropped a cast: {why}");
        self.count_lost_cast();
    }

    pub(crate) fn count_lost_cast(&self) {
        self.count_lost_casts(1);
    }

    pub(crate) fn count_lost_casts(&self, count: usize) {
        self.lost_casts.fetch_add(count as u64, Ordering::Relaxed);
    }

    /// Drops a message because a queue is full. A call fails with `Overloaded`; a cast is counted
    /// as lost.
    pub(crate) fn lose(&self, envelope: Envelope) {
        self.overloaded.fetch_add(1, Ordering::Relaxed);
        self.fail(envelope, CallError::Overloaded);
    }

    /// Drops a message. A call fails with `error`, and a cast is counted as lost.
    pub(crate) fn fail(&self, envelope: Envelope, error: CallError) {
        let info = envelope.info();
        // An encoded cast is counted by its `ReplyTo`, which can also fail after the message is unpacked.
        if matches!(envelope, Envelope::Typed(_)) && counts_if_lost(info.is_call, info.message) {
            self.on_failed_cast(&error);
        }
        envelope.fail(error);
    }

    pub(crate) fn fail_all(&self, messages: impl IntoIterator<Item = Envelope>, error: &CallError) {
        messages.into_iter().for_each(|envelope| self.fail(envelope, error.clone()));
    }

    #[cold]
    pub(super) fn on_failed_cast(&self, why: &CallError) {
        tracing::debug!("dropped a cast: {why}");
        self.count_lost_cast();
    }

    /// How many answers were lost since start, because a link was full or there was no route.
    pub(crate) fn lost_answers(&self) -> u64 {
        self.lost_answers.load(Ordering::Relaxed)
    }

    pub(super) fn count_lost_answer(&self) {
        self.lost_answers.fetch_add(1, Ordering::Relaxed);
    }
}
