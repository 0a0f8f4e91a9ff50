//! Applies the core's decisions about routes, and shuts the data plane down.

use std::sync::Arc;

use flock_proto::{BirdName, Course, Needs, NestState, Route, View};

use crate::base::error::CallError;
use crate::base::spare_buffers;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase, State};
use crate::cluster::delivery::call_info::NEVER_STARTS;
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::order::queues::{Fate, ROUTE_WITHIN};

impl DataPlane {
    /// Applies `Effect::Route`: forwards or fails the calls that wait for this name. Does nothing
    /// while an instance of the bird is on this nest.
    pub(crate) fn route(self: &Arc<Self>, name: &BirdName, route: Route) {
        let Some(entry) = self.table.find(name.as_str(), name.hash64()) else { return };
        let now = self.now();
        let view = self.members.load();
        let follows = match route {
            Route::To(to) if entry.phase() == BirdPhase::Departed => Some(to),
            _ => None,
        };
        let failing = |error| (BirdPhase::Gone, Fate::Fail(error));
        let species = entry.with(|state| Some(state.inbox.first()?.info().species));
        let first_hop = species.and_then(|species| view.owner_for(entry.hash, Needs::of(species)));
        let (phase, fate) = match route {
            // Forward without caching the route. Otherwise this nest's own messages would take it, and overtake
            // those that went through the nest that the ring names.
            Route::To(to)
                if !view.is_uniform()
                    && follows.is_none()
                    && first_hop.is_some_and(|nest| nest != self.me() && nest != to) =>
            {
                (BirdPhase::Gone, Fate::GoTo(to, Course::ToBird))
            }
            Route::To(to) if view.owner(entry.hash) == Some(self.me()) || !view.is_uniform() => {
                (BirdPhase::Moved(Arc::new((to, now + self.settings.forward_for))), Fate::Reroute)
            }
            // Another nest owns the name, so calls can be routed by the membership view alone, and
            // the entry isn't needed.
            Route::To(_) | Route::Leaving | Route::Outdated => (BirdPhase::Gone, Fate::Reroute),
            Route::AskRingOwner(owner) => (BirdPhase::Gone, Fate::StartOrForward(owner)),
            Route::Grounded { reason } => return self.ground(&entry, reason, takes_route),
            // Casts wait on the nest that the ring names, because later casts arrive there, too.
            Route::NoEligibleNest => match first_hop {
                Some(owner) if owner == self.me() => return self.await_eligible_nest(&entry),
                Some(owner) => (BirdPhase::Gone, Fate::GoTo(owner, Course::Back)),
                None => failing(CallError::NoEligibleNest),
            },
            Route::NoQuorum => failing(CallError::NoQuorum),
            Route::NoSuchBird => (BirdPhase::Gone, Fate::StartOrFail(NEVER_STARTS)),
            Route::Stopped { at } => (BirdPhase::Gone, Fate::StartOrFail(at)),
            _ => failing(CallError::NoSuchBird),
        };
        let fate = follows.map_or(fate, |to| Fate::GoTo(to, Course::Back));
        if let BirdPhase::Moved(before) = entry.phase() {
            if !matches!(&phase, BirdPhase::Moved(next) if next.0 == before.0) {
                entry.close_gate(None);
            }
            return;
        }
        self.table.enter(&entry, phase, fate, takes_route);
        self.track_inactive(&entry);
    }

    /// Fails the calls to a bird that no nest can run. Its casts wait, because a deploy may be replacing its only nest.
    fn await_eligible_nest(&self, entry: &Arc<BirdEntry>) {
        let now = self.now();
        let fails = |message: &Envelope| {
            !message.counts_if_lost() || message.info().age_as_cast(now) > ROUTE_WITHIN
        };
        self.back_off(entry, &CallError::NoEligibleNest, fails, takes_route);
    }

    /// Applies `Effect::Publish`: from now on, calls are routed by this membership view.
    pub(crate) fn publish(self: &Arc<Self>, view: Arc<View>) {
        self.switch_to(view.clone());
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
        // End stale `Moved` entries, so that the new view routes their calls. Such an entry
        // exists when this nest owns a name but the bird runs on another nest. It is stale if the
        // name may have a new owner, or if that other nest is no longer a member.
        for entry in self.inactive_entries.entries() {
            if let BirdPhase::BackingOff(_) | BirdPhase::Grounded(_) = entry.phase() {
                self.look_up_again(&entry);
            }
            let BirdPhase::Moved(moved) = entry.phase() else { continue };
            let owned = [&before, &view]
                .iter()
                .all(|v| v.is_uniform() && v.owner(entry.hash) == Some(view.me()));
            if !owned || view.member(moved.0).is_none() {
                entry.close_gate(None);
            }
        }
    }

    /// Shuts the data plane down: every waiting call fails with `Leaving`, and every instance ends.
    pub(crate) fn close(self: &Arc<Self>) {
        self.shutdown.close();
        for entry in self.table.entries() {
            // An instance ends when its entry is removed.
            self.table.remove(&entry, |_| true);
        }
        let waiting = self.queues.close();
        self.flushes.close();
        self.inactive_entries.close();
        self.recipients.close(self);
        self.service.close(self);
        spare_buffers::free_all();
        // Fail the calls first. Their messages are then dropped on another thread, because dropping
        // a message runs user code.
        self.pending.fail_all(&CallError::Leaving);
        if !waiting.is_empty() {
            let plane = self.clone();
            self.side.run(move || {
                for (bird, messages) in waiting {
                    plane.losses.fail_all(&bird, messages, &CallError::Leaving);
                }
                spare_buffers::free_all();
            });
        }
        if let Some((abandoned, thread)) =
            self.store.get().map(|store| store.close()).zip(self.side.thread.get())
        {
            thread.spawn(async { drop(abandoned) });
        }
    }
}

/// Whether the core's answer applies to an entry. One with a gate, or one that backs off, asks again later.
fn takes_route(state: &mut State) -> bool {
    state.instance.is_none()
        && !state.is_gated()
        && !matches!(state.phase, BirdPhase::BackingOff(_))
}
