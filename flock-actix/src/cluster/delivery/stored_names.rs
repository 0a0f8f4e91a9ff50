//! Finds the birds that the registry doesn't know because they sleep in the store.
//!
//! 1. A call goes to the nest that would run the bird.
//! 2. That nest reads the row, and asks the core for a bird with the row's arguments and labels.
//!    `first_calls` skips this read where it can.
//! 3. The instance reads the row again, because only now is it the only instance.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{FirstCall, Input};

use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase};
use crate::cluster::delivery::call_info::{CallInfo, NEVER_STARTS};
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::reply::ReplyTo;
use crate::cluster::overload::load::Load;

/// The store in which birds sleep, as the data plane sees it. The module `durable` implements this.
pub(crate) trait BirdStore: Send + Sync {
    /// Reads a bird's row, and passes the result to [`DataPlane::on_looked_up`].
    fn look_up(&self, entry: Arc<BirdEntry>, info: CallInfo);

    /// Answers another nest's call about the limits and pauses of jobs.
    fn on_jobs_call(&self, plane: &Arc<DataPlane>, body: &[u8], reply: ReplyTo);

    /// Takes a step from a transaction's coordinator.
    fn on_step(&self, body: &[u8], reply: ReplyTo);

    fn has_problem(&self) -> bool;

    /// How long the birds wait for the store.
    fn load(&self) -> Load;

    /// The time since this nest's last successful write to the store. `None` if it has no row in the table of
    /// nests.
    fn unwritten_for(&self) -> Option<Duration>;

    /// Gives up all commits and reads. Dropping the result fails their calls, which runs user code.
    fn close(&self) -> Box<dyn Send>;
}

impl DataPlane {
    /// Returns the store in which this call's bird may be asleep, if the call may wake it.
    pub(super) fn store_for(&self, info: &CallInfo) -> Option<&dyn BirdStore> {
        self.store.get().map(Box::as_ref).filter(|_| {
            info.made > NEVER_STARTS
                && self.species(info.species).is_some_and(|species| species.rules.durable)
        })
    }

    /// Asks the nest's core for a bird that calls are waiting for. `found` has the arguments and the
    /// labels from its row, or `None` if the store has no such bird.
    pub(crate) fn on_looked_up(
        self: &Arc<Self>,
        entry: &Arc<BirdEntry>,
        info: &CallInfo,
        found: Result<Option<FirstCall>, CallError>,
    ) {
        entry.with(|state| state.end_look_up(matches!(found, Ok(None))));
        match found {
            Ok(Some(call)) => {
                self.check_stored_labels(&call);
                self.nest.submit(Input::FirstCall(call));
            }
            Ok(None) => self.request_unstored_bird(entry.name.clone(), info),
            Err(error) => {
                if let CallError::NotHatched { reason } = &error
                    && let Some(species) = self.species(info.species)
                {
                    self.report_failed_hatch(species.name, &entry.name, reason);
                }
                self.refuse(entry, info, &error);
            }
        }
    }

    /// Reports the missing labels of a sleeping bird. Its caller can't, as only the row has them.
    fn check_stored_labels(&self, call: &FirstCall) {
        let labels: Vec<_> = call.args.needs(call.species).labels().map(String::from).collect();
        if !labels.is_empty() {
            self.check_labels(self.need_of(call.species, &labels));
        }
    }

    /// Fails the waiting calls for the species of `info`. Its casts wait if the error may pass.
    fn refuse(&self, entry: &Arc<BirdEntry>, info: &CallInfo, error: &CallError) {
        let may_pass = matches!(
            error,
            CallError::NotStored { .. } | CallError::NotHatched { .. } | CallError::Overloaded
        );
        let fails = |envelope: &Envelope| {
            envelope.info().species == info.species && !(may_pass && envelope.counts_if_lost())
        };
        self.back_off(entry, error, fails, |state| {
            matches!(state.phase, BirdPhase::Waiting(_)) && !state.is_gated()
        });
    }
}
