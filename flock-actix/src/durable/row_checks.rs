//! Makes followed durable birds check their rows when another instance may have written them.
//!
//! A durable bird checks before its next message. A followed one may get none, and its followers would
//! keep an old state. If the check fails, the bird hatches again, which gives them a new snapshot.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::{BirdName, SpeciesId, Time};

use crate::base::error::CallError;
use crate::base::runtime::lock;
use crate::cluster::control::read_lease::Epoch;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::call_info::NEVER_STARTS;
use crate::durable::signals::wake;
use crate::durable::storage::Storage;
use crate::engine::feeds::Feeds;

/// The pause between two passes over the birds. They repeat while a rival may be running, or the store fails.
const PAUSE: Duration = Duration::from_secs(2);

const CHECKS_AT_ONCE: usize = 256;

#[derive(Default)]
pub(super) struct RowChecks(Mutex<State>);

#[derive(Default)]
struct State {
    /// The epoch in which all followed birds last checked their rows. A new epoch begins whenever a rival may have
    /// run without this nest's knowledge.
    checked: Option<Epoch>,
    next_round: Time,
}

impl Storage {
    /// Begins a pass over the followed birds, if one is due. Call this periodically.
    pub(crate) fn check_followed_rows(self: &Arc<Self>, plane: &Arc<DataPlane>, now: Time) {
        let epoch = self.client.read_lease.epoch(now);
        let mut state = lock(&self.row_checks.0);
        if (epoch.is_some() && epoch == state.checked) || now < state.next_round {
            return;
        }
        let birds = Feeds::of(plane).publishers.followed_durable_birds();
        if birds.is_empty() {
            // A follower's own call makes the bird check.
            state.checked = epoch;
            return;
        }
        state.next_round = Time::NEVER;
        drop(state);
        let storage = self.clone();
        let plane = plane.clone();
        plane.clone().spawn(async move {
            let is_done = call_all(&plane, &birds).await;
            let (checked, next_round) = (epoch.filter(|_| is_done), plane.now() + PAUSE);
            *lock(&storage.row_checks.0) = State { checked, next_round };
        });
    }
}

/// Sends each bird a `Chirp` that can't start it. Returns whether all that still exist have answered.
async fn call_all(plane: &Arc<DataPlane>, birds: &[(BirdName, SpeciesId)]) -> bool {
    let mut is_done = true;
    for birds in birds.chunks(CHECKS_AT_ONCE) {
        let calls = birds.iter().map(|(name, species)| {
            wake::chirp(plane, name, *species, NEVER_STARTS, plane.settings.call_deadline)
        });
        for call in calls.collect::<Vec<_>>() {
            is_done &= matches!(call.await, Ok(()) | Err(CallError::NoSuchBird));
        }
    }
    is_done
}
