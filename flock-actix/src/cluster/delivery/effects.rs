//! Applies the core's decisions about routes, and shuts the data plane down.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, NestState, Route, View};

use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase};
use crate::cluster::delivery::call_info::NEVER_STARTS;
use crate::cluster::delivery::envelope::Envelope;

/// How long to cache that a bird is grounded (not restarted after too many crashes). Calls to the
/// bird are rejected during this time.
pub(super) const GROUNDED_FOR: Duration = Duration::from_secs(1);

impl DataPlane {
    /// Applies `Effect::Route`: forwards or fails the calls that wait for this name. Does nothing
    /// while an instance of the bird is on this nest.
    pub(crate) fn route(self: &Arc<Self>, name: &BirdName, route: Route) {
        let Some(entry) = self.table.find(name.as_str(), name.hash64()) else { return };
        let now = self.now();
        let view = self.members.load();
        let ring_owner = if let Route::AskRingOwner(id) = route { Some(id) } else { None };
        let stopped = match route {
            Route::NoSuchBird => Some(NEVER_STARTS),
            Route::Stopped { at } => Some(at),
            _ => None,
        };
        let (phase, error) = match route {
            Route::To(to) if view.owner(entry.hash) == Some(self.me()) || !view.is_uniform() => {
                (BirdPhase::Moved(Box::new((to, now + self.settings.forward_for))), None)
            }
            // Another nest owns the name, so calls can be routed by the membership view alone, and
            // the entry isn't needed.
            Route::To(_) | Route::Leaving | Route::Outdated => (BirdPhase::Gone, None),
            Route::Grounded { reason } => {
                let phase = BirdPhase::Grounded(Box::new((reason.clone(), now + GROUNDED_FOR)));
                (phase, Some(CallError::Grounded { reason }))
            }
            Route::NoEligibleNest => (BirdPhase::Gone, Some(CallError::NoEligibleNest)),
            Route::NoQuorum => (BirdPhase::Gone, Some(CallError::NoQuorum)),
            _ => (BirdPhase::Gone, Some(CallError::NoSuchBird)),
        };
        let waiting = self.table.enter(&entry, phase, |state| state.instance.is_none());
        self.track_inactive(&entry);
        self.on_side_thread(waiting, move |plane, waiting| match stopped {
            _ if let Some(owner) = ring_owner => plane.start_or_forward(&entry, waiting, owner),
            Some(at) => plane.start_or_fail(&entry, waiting, at),
            None => plane.release(&entry, waiting, error),
        });
    }

    /// Applies `Effect::Publish`: from now on, calls are routed by this membership view.
    pub(crate) fn publish(&self, view: Arc<View>) {
        self.sent_paths.on_view(&self.members.load(), &view);
        let before = self.members.replace(view.clone());
        self.builds.on_view(
            &view,
            self.species.keys().copied(),
            self.settings.system_clock.calendar(),
        );
        self.recipients.departures.on_view(&before, &view, self.now());
        if self.settings.stays_awake {
            let hosts = view
                .members()
                .iter()
                .filter(|member| member.state == NestState::Up && member.weight > 0);
            self.memory
                .share_names_among(hosts.filter(|host| !host.profile.durable.is_empty()).count());
        }
        if before.fingerprint() == view.fingerprint() {
            return;
        }
        // Remove stale `Moved` entries, so that the new view routes their calls. Such an entry
        // exists when this nest owns a name but the bird runs on another nest. It is stale if the
        // name may have a new owner, or if that other nest is no longer a member.
        for entry in self.inactive_entries.entries() {
            let BirdPhase::Moved(moved) = entry.phase() else { continue };
            let owned = [&before, &view]
                .iter()
                .all(|v| v.is_uniform() && v.owner(entry.hash) == Some(view.me()));
            if !owned || view.member(moved.0).is_none() {
                self.table.enter(&entry, BirdPhase::Gone, |state| {
                    matches!(state.phase, BirdPhase::Moved(..))
                });
            }
        }
    }

    /// Shuts the data plane down: every waiting call fails with `Leaving`, and every instance ends.
    pub(crate) fn close(self: &Arc<Self>) {
        self.shutdown.close();
        let mut waiting: Vec<(Box<str>, Vec<Envelope>)> = Vec::new();
        for entry in self.table.entries() {
            // An instance ends when its entry is removed.
            let messages = self.table.enter(&entry, BirdPhase::Gone, |_| true);
            if !messages.is_empty() {
                waiting.push((entry.name.as_str().into(), messages));
            }
        }
        let retries = self.retries.take_if(|_| true);
        waiting.extend(retries.into_iter().map(|retry| (retry.name, vec![retry.envelope])));
        for (bird, unsent) in self.backlogs.take() {
            let count = unsent.len();
            tracing::warn!("{count} messages couldn't follow {bird} before this nest ended");
            waiting.push((bird.as_str().into(), unsent));
        }
        self.inactive_entries.close();
        self.recipients.close(self);
        self.service.close(self);
        // Fail the calls first. Their messages are then dropped on another thread, because dropping
        // a message runs user code.
        self.pending.fail_all(&CallError::Leaving);
        if !waiting.is_empty() {
            let plane = self.clone();
            self.side.run(move || {
                for (bird, messages) in waiting {
                    plane.losses.fail_all(&bird, messages, &CallError::Leaving);
                }
            });
        }
        if let Some((abandoned, thread)) =
            self.store.get().map(|store| store.close()).zip(self.side.thread.get())
        {
            thread.spawn(async { drop(abandoned) });
        }
    }

    /// Runs `job` with these messages on the side thread, because the job may run user code. Jobs
    /// run in the order in which they were submitted.
    pub(super) fn on_side_thread(
        self: &Arc<Self>,
        envelopes: Vec<Envelope>,
        job: impl FnOnce(&Arc<Self>, Vec<Envelope>) + Send + 'static,
    ) {
        if !envelopes.is_empty() {
            let plane = self.clone();
            self.side.run(move || job(&plane, envelopes));
        }
    }

    /// Fails the `waiting` messages with `error`, or reroutes them in order if `error` is `None`.
    /// Both may run user code, so don't call this on the core's thread.
    pub(super) fn release(
        self: &Arc<Self>,
        entry: &BirdEntry,
        waiting: Vec<Envelope>,
        error: Option<CallError>,
    ) {
        if let Some(error) = error {
            return entry.fail_all(waiting, &error);
        }
        if waiting.len() > self.settings.inbox.messages {
            return self.backlogs.add(self, entry.name.clone(), waiting);
        }
        for envelope in waiting {
            self.dispatch_or_fail(entry.name.as_str(), envelope);
        }
    }
}
