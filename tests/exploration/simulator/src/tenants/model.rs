//! The service that the jobs call. It checks that no limit is exceeded (invariant I33), with the exceptions
//! that the manual states:
//!
//! - A nest that was frozen may have been declared dead, so its attempts don't count.
//! - A nest that dies takes its last starts with it, so a new slot allocator may allow a rate once more.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::ledger;
use crate::tenants::TenantTally;

pub(super) const TENANTS: u64 = 3;
pub(super) const PER_KEY: usize = 2;
pub(super) const IN_FLOCK: usize = 5;

/// How many attempts may begin in [`PERIOD`] milliseconds.
pub(super) const RATE: usize = 8;
pub(super) const PERIOD: u64 = 2_000;

/// How long the nests may take to agree after a change, in milliseconds.
const AFTERMATH: u64 = 15_000;

#[derive(Clone, Default)]
pub(super) struct Model(Arc<Mutex<State>>);

#[derive(Default)]
pub(super) struct State {
    running: Vec<Request>,
    starts: Vec<u64>,
    /// By host: until when its attempts don't count.
    excused_until: BTreeMap<String, u64>,
    unsettled_until: u64,
    pub(super) did: TenantTally,
}

#[derive(Clone, PartialEq, Eq)]
struct Request {
    host: String,
    tenant: u64,
    since: u64,
}

/// Counts a request until it is dropped.
pub(super) struct Running(Model, Request);

impl Model {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no panic happens under this lock")
    }

    pub(super) fn on_kill(&self) {
        let mut state = self.state();
        state.unsettled_until = state.unsettled_until.max(ledger::now() + AFTERMATH);
        state.did.kills += 1;
    }

    pub(super) fn on_freeze(&self, host: &str, millis: u64) {
        let mut state = self.state();
        let earlier =
            state.excused_until.get(host).map_or(0, |until| until.saturating_sub(AFTERMATH));
        let until = earlier.max(ledger::now()) + millis + AFTERMATH;
        state.excused_until.insert(host.into(), until);
        state.unsettled_until = state.unsettled_until.max(until);
        state.did.freezes += 1;
    }

    pub(super) fn running_for(&self, tenant: u64) -> usize {
        self.state().running.iter().filter(|request| request.tenant == tenant).count()
    }

    pub(super) fn begin(&self, host: &str, tenant: u64) -> Running {
        let now = ledger::now();
        let request = Request { host: host.into(), tenant, since: now };
        let state = &mut *self.state();
        state.running.push(request.clone());
        let counts = |request: &&Request| {
            state.excused_until.get(&request.host).is_none_or(|until| request.since >= *until)
        };
        let all = state.running.iter().filter(counts).count();
        let own =
            state.running.iter().filter(counts).filter(|request| request.tenant == tenant).count();
        state.starts.extend(counts(&&request).then_some(now));
        // The scenario's clock is coarser than that of the nests.
        state.starts.retain(|start| start + PERIOD > now + 10);
        let rate = if now < state.unsettled_until { 2 * RATE } else { RATE };
        if all > IN_FLOCK || own > PER_KEY || state.starts.len() > rate {
            let starts = state.starts.len();
            ledger::broken(
                "I33",
                format!(
                    "{all} attempts run, {own} for tenant {tenant}, and {starts} began in the period"
                ),
            );
        }
        state.did.full_keys += u64::from(own == PER_KEY);
        state.did.full_flocks += u64::from(all == IN_FLOCK);
        Running(self.clone(), request)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let running = &mut self.0.state().running;
        running.iter().position(|request| *request == self.1).map(|at| running.remove(at));
    }
}
