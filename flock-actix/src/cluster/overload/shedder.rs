//! Admits or refuses the calls that are made on this nest.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::{Needs, NestId, SpeciesId, Time, View};

use crate::base::collections::SortedMap;
use crate::base::error::CallError;
use crate::base::runtime::lock;
use crate::cluster::overload::load::{Bottleneck, Load};
use crate::cluster::overload::origin::CallOrigin;
use crate::cluster::overload::window::{Targets, Window};

/// The lowest limits. However slow the flock is, it admits this many calls in flight in total, and
/// [`LEAST_IN_WINDOW`] from each nest to each nest.
const LEAST_IN_FLOCK: usize = 64;
const LEAST_IN_WINDOW: usize = 4;

/// How long a refusal shows in the nest's health.
const SHOWN_FOR: Duration = Duration::from_secs(2);

pub(crate) struct Shedder {
    pub(crate) target: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    windows: SortedMap<NestId, Window>,
    refusal: Option<(Bottleneck, Time)>,
}

/// Counts a call as in flight, until it is dropped.
pub(crate) struct CallPermit {
    shedder: Arc<Shedder>,
    nest: NestId,
    bird: u64,
}

impl Shedder {
    pub(crate) fn new(target: Duration) -> Arc<Self> {
        Arc::new(Self { target, state: Mutex::default() })
    }

    /// Decides about a call to the bird with this hash. Returns `Ok(None)` for a call from a bird or a job, which
    /// is never refused and isn't counted.
    pub(crate) fn admit(
        self: &Arc<Self>,
        view: &View,
        species: SpeciesId,
        bird: u64,
        now: Time,
    ) -> Result<Option<CallPermit>, CallError> {
        if CallOrigin::current() == CallOrigin::Internal {
            return Ok(None);
        }
        let nest = view.owner_for(bird, Needs::of(species)).unwrap_or(view.me());
        let mut state = lock(&self.state);
        if let Err(bottleneck) = state.windows.entry(nest).or_default().enter(bird) {
            state.refusal = Some((bottleneck, now));
            return Err(CallError::Busy);
        }
        Ok(Some(CallPermit { shedder: self.clone(), nest, bird }))
    }

    /// Why this nest refuses calls, if it has done so lately.
    pub(crate) fn bottleneck(&self, now: Time) -> Option<Bottleneck> {
        let (bottleneck, at) = lock(&self.state).refusal?;
        (now.since(at) < SHOWN_FOR).then_some(bottleneck)
    }

    /// Returns the nests to ask for their load, and removes the empty windows of all others.
    pub(crate) fn nests_to_ask(&self, view: &View) -> Vec<NestId> {
        let targets = self.targets(view);
        let is_asked =
            |nest, window: &Window| window.needs_reports(targets) && view.member(nest).is_some();
        let windows = &mut lock(&self.state).windows;
        windows.retain(|nest, window| !window.is_empty() || is_asked(*nest, window));
        windows
            .iter()
            .filter(|(nest, window)| is_asked(**nest, window))
            .map(|(nest, _)| *nest)
            .collect()
    }

    pub(crate) fn on_report(&self, view: &View, nest: NestId, load: &Load, now: Time) {
        if let Some(window) = lock(&self.state).windows.get_mut(&nest) {
            window.on_report(load, self.targets(view), now);
        }
    }

    fn targets(&self, view: &View) -> Targets {
        let windows = view.members().len().pow(2).max(1);
        Targets { wait: self.target, least_calls: (LEAST_IN_FLOCK / windows).max(LEAST_IN_WINDOW) }
    }
}

impl Drop for CallPermit {
    fn drop(&mut self) {
        if let Some(window) = lock(&self.shedder.state).windows.get_mut(&self.nest) {
            window.leave(self.bird);
        }
    }
}
