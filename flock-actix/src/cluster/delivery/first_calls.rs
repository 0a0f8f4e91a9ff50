//! Decides which calls may start a bird on demand.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use flock_proto::{BirdName, FirstCall, Hlc, Input};

use crate::base::error::CallError;
use crate::base::runtime::panics::caught;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::call_info::{CallInfo, IF_EXISTS, NEVER_STARTS, WAKE};

use crate::cluster::delivery::stored_names::BirdStore;

impl DataPlane {
    /// Builds the request that starts this call's bird on demand. Runs user code.
    ///
    /// Returns an error if the call can't start the bird. That error matters only if the bird turns
    /// out not to exist. The call then fails with it.
    fn first_call(&self, name: &BirdName, info: &CallInfo) -> Result<FirstCall, CallError> {
        let &CallInfo { species, made, message, .. } = info;
        let args = self
            .species(species)
            .and_then(|species| species.args_of_name)
            .filter(|_| made > NEVER_STARTS && !matches!(message, WAKE | IF_EXISTS))
            .ok_or(CallError::NoSuchBird)?;
        let args =
            caught(|| args(name.as_str())).map_err(|reason| CallError::NotHatched { reason })?;
        let args = args.ok_or(CallError::NoSuchBird)?.map_err(CallError::NotEncodable)?;
        if let Some(other) = self.species(species).and_then(|own| self.reserved_for(name, own)) {
            return Err(CallError::WrongSpecies { actual: Some(other.name.into()) });
        }
        Ok(FirstCall { name: name.clone(), species, args: args.into(), made })
    }

    /// Asks the nest's core to locate the bird and, if this call allows it, to wake the bird from
    /// the store or to start it on demand.
    pub(super) fn request_bird(&self, entry: &Arc<BirdEntry>, info: &CallInfo) {
        let Some(store) = self.store_for(info) else {
            return self.request_unstored_bird(entry.name.clone(), info);
        };
        if let Some(call) = self.optimistic_first_call(store, &entry.name, info) {
            self.nest.submit(Input::FirstCall(call));
        } else if entry.with(|state| state.begin_look_up()) {
            store.look_up(entry.clone(), *info);
        }
    }

    /// Builds the request that starts a durable bird on demand without reading its row first. The instance reads
    /// the row anyway, and releases the name if the row has labels or another species.
    ///
    /// This is only done if `View::is_uniform`. Otherwise another nest might run the bird, and this one wouldn't
    /// learn that it should have read the row.
    fn optimistic_first_call(
        &self,
        store: &dyn BirdStore,
        name: &BirdName,
        info: &CallInfo,
    ) -> Option<FirstCall> {
        let may_skip_look_up = !self.species(info.species)?.needs_look_ups.load(Ordering::Relaxed)
            && self.members.load().is_uniform()
            && !store.has_problem();
        may_skip_look_up.then(|| self.first_call(name, info).ok())?
    }

    /// Whether this call may wake its bird from the store, as far as is known.
    fn may_wake(&self, entry: &BirdEntry, info: &CallInfo) -> bool {
        self.store_for(info).is_some() && !entry.with(|state| state.is_unstored())
    }

    pub(super) fn request_unstored_bird(&self, name: BirdName, info: &CallInfo) {
        self.nest
            .submit(self.first_call(&name, info).map_or(Input::Wanted { name }, Input::FirstCall));
    }

    /// Whether this message may start or wake its bird. It must then be routed from scratch, because the name's owner on
    /// the ring may not know its species.
    pub(super) fn may_start(&self, entry: &BirdEntry, info: &CallInfo) -> bool {
        self.may_wake(entry, info) || self.first_call(&entry.name, info).is_ok()
    }

    /// Checks that a message may start a bird that doesn't exist. It must have been sent after `stopped`, the time when
    /// the bird was stopped.
    pub(super) fn check_start(
        &self,
        entry: &BirdEntry,
        info: &CallInfo,
        stopped: Hlc,
    ) -> Result<(), CallError> {
        let made = if self.may_wake(entry, info) {
            info.made
        } else {
            self.first_call(&entry.name, info)?.made
        };
        if made <= stopped { Err(error_after_stop(entry)) } else { Ok(()) }
    }
}

/// The error for a message that was sent before its bird was stopped.
///
/// A nest that is cut off can finish a stop long after a new bird has taken the name. So if this nest has found a
/// live row in the store, it doesn't claim that the bird doesn't exist.
fn error_after_stop(entry: &BirdEntry) -> CallError {
    let reason = "the bird was stopped, but another nest may have started a new bird of this name";
    if entry.with(|state| state.has_found_live_row()) {
        CallError::NotStored { reason: reason.into() }
    } else {
        CallError::NoSuchBird
    }
}
