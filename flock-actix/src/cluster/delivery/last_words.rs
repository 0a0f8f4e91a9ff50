//! The messages that wait when a bird ends for good: at a stop, and when the flock's last nest leaves.
//!
//! The bird first handles the casts in its mailbox, unless it is being deleted.
//!
//! On the last nest, birds may still send to each other in `before_end`. So a bird that has ended *lingers* until all have.
//! If another bird sends it a message meanwhile, it hatches again as after a move, handles the message, and ends again.
//!
//! Each cast of a durable bird waits for a commit, so a chain of them is slow. No further bird ends while one goes on.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use flock_proto::{NestState, Suspension};
use tokio::time::sleep;

use crate::base::error::CallError;
use crate::base::runtime::threads;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase, State};
use crate::cluster::delivery::commands::Command;
use crate::cluster::delivery::envelope::Envelope;

/// A bird hatches again at most this often, so that birds that answer each other in `before_end` come to an end.
const MAX_RETURNS: u8 = 4;

/// A stop this long after the announcement of a deletion is taken for a part of it.
const DELETION_WITHIN: Duration = Duration::from_secs(10);

const LOOK_AGAIN: Duration = Duration::from_millis(2);

#[derive(Default)]
pub(super) struct LastWords {
    /// Whether a bird has sent a message since this one began to end.
    is_addressed: bool,
    lingers: bool,
    returns: u8,
}

/// Whether the current code is that of a bird, or of one of its tasks.
pub(super) fn is_sent_by_bird() -> bool {
    threads::sends_for_bird()
}

impl State {
    pub(super) fn note_message_while_ending(&mut self) {
        if is_sent_by_bird() {
            self.rare().last_words.is_addressed = true;
        }
    }

    fn is_about_to_take_casts(&mut self) -> bool {
        matches!(self.phase, BirdPhase::Running | BirdPhase::Hatching | BirdPhase::Waiting(_))
            && self.inbox.up_to_last_cast() > 0
    }

    /// Whether the last nest must wait for this bird.
    fn is_ending_or_wanted(&mut self) -> bool {
        match self.phase {
            BirdPhase::Running => true,
            BirdPhase::Ending => !self.rare().last_words.lingers || !self.inbox.is_empty(),
            BirdPhase::Hatching | BirdPhase::Waiting(_) => !self.inbox.is_empty(),
            _ => false,
        }
    }
}

impl BirdEntry {
    #[cold]
    pub(super) fn on_deleting(&self, announcement: Envelope) -> Result<(), (Envelope, BirdPhase)> {
        let now = self.home.now();
        self.with(|state| state.rare().deleted_at = now);
        self.push(announcement)
    }

    /// How many messages the bird must take before it ends for good.
    pub(crate) fn backlog(&self) -> usize {
        self.with(|state| {
            let is_deleted = |at| self.home.now() < at + DELETION_WITHIN;
            let deleted_at = state.rare.as_ref().map(|rare| rare.deleted_at);
            if deleted_at.is_some_and(is_deleted) { 0 } else { state.inbox.up_to_last_cast() }
        })
    }

    /// Waits until all birds of the last nest have ended. Returns `true` instead if this one must hatch again.
    pub(crate) async fn linger(&self) -> bool {
        if !self.home.shutdown.is_ending_birds() {
            return false;
        }
        self.with(|state| {
            state.enter(BirdPhase::Ending);
            // Other birds may have called before this one began to end. Casts have had their time.
            let is_called = !state.inbox.is_empty() && state.inbox.up_to_last_cast() == 0;
            let last_words = &mut state.rare().last_words;
            last_words.lingers = true;
            last_words.is_addressed |= is_called;
        });
        let is_addressed = poll_fn(|cx| {
            while self.poll_message(cx).is_ready() {
                let refused = self.with(|state| {
                    let last_words = &mut state.rare().last_words;
                    if std::mem::take(&mut last_words.is_addressed)
                        && last_words.returns < MAX_RETURNS
                    {
                        (last_words.lingers, last_words.returns) = (false, last_words.returns + 1);
                        state.enter(BirdPhase::Hatching);
                        return None;
                    }
                    Some(state.inbox.take())
                });
                let Some(refused) = refused else { return Poll::Ready(()) };
                self.fail_all(refused, &CallError::Leaving);
            }
            Poll::Pending
        });
        tokio::select! {
            biased;
            () = self.home.shutdown.birds_ended() => false,
            () = is_addressed => true,
        }
    }
}

impl DataPlane {
    /// Whether no other nest could take this one's birds.
    pub(crate) fn is_last_nest(&self) -> bool {
        let view = self.view();
        view.members()
            .iter()
            .all(|member| member.id == view.me() || member.state == NestState::Leaving)
    }

    /// Ends all birds, also those that their last messages start. Resolves when all linger.
    pub(crate) async fn end_last_birds(self: Arc<Self>) {
        let time_for_chains = self.shutdown.time_to_leave(self.now()) / 4;
        let chains_end = self.now() + time_for_chains.min(self.settings.drain_timeout);
        let mut has_seen_chain = false;
        loop {
            let is_any_deferred = self.casts.is_any_deferred();
            has_seen_chain |= is_any_deferred;
            if has_seen_chain
                && self.now() < chains_end
                && (is_any_deferred || self.table.any(State::is_about_to_take_casts))
            {
                sleep(LOOK_AGAIN).await;
                continue;
            }
            let mut is_busy = false;
            for entry in self.table.entries() {
                is_busy |= entry.with(|state| {
                    if state.phase == BirdPhase::Running
                        && !state.needs_attention()
                        && let Some(fence) =
                            state.instance.as_ref().map(|instance| instance.fence())
                    {
                        state.send_command(fence, Command::Depart(Suspension::LastNest));
                    }
                    state.is_ending_or_wanted()
                });
            }
            is_busy |= self.shutdown.is_delayed();
            // A bird may have been addressed since it was looked at.
            if !is_busy && self.queues.is_empty() && !self.table.any(State::is_ending_or_wanted) {
                return;
            }
            sleep(LOOK_AGAIN).await;
        }
    }
}
