//! Holds a bird's messages on this nest while older ones may still come from another.
//!
//! That is so when the bird arrives here, because its old mailbox follows it, and when this nest stops forwarding to
//! another. This nest then closes a *gate*, and sends a probe through the other nest. When the probe has returned, the
//! messages are sorted by their numbers, and the gate opens. Only then does the bird hatch.

use std::pin::pin;
use std::sync::Arc;

use flock_proto::{BirdName, Course, Needs, NestId, SpeciesId};
use tokio::time::sleep;

use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase, State};
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::order::probe::{self, PROBE};
use crate::cluster::delivery::order::{LOOK_AGAIN, PATIENCE};

#[derive(Default)]
pub(crate) struct Gate {
    /// The nests through which probes are on their way.
    awaited: Vec<NestId>,
}

impl State {
    pub(crate) fn is_gated(&self) -> bool {
        self.rare.as_ref().is_some_and(|rare| rare.gate.is_some())
    }
}

impl DataPlane {
    /// Applies `Effect::Vacated`.
    pub(crate) fn await_mailbox(self: &Arc<Self>, name: &BirdName, old_nest: NestId) {
        if !self.is_closed() {
            self.waiting_entry(name).0.close_gate(Some(old_nest));
        }
    }
}

impl BirdEntry {
    /// Closes the gate for the mailbox on `old_nest`, and for the messages that this entry has forwarded. Does nothing
    /// if the entry has a mailbox of its own.
    pub(crate) fn close_gate(self: &Arc<Self>, old_nest: Option<NestId>) {
        let now = self.home.now();
        let probes = self.with_probes(|state| {
            let forwarding = match &state.phase {
                BirdPhase::Moved(moved) => Some(moved.clone()),
                BirdPhase::Waiting(_) => None,
                _ => return None,
            };
            let forwarded_to = forwarding.as_ref().map(|moved| moved.0);
            old_nest.or(forwarded_to)?;
            state.phase = BirdPhase::Waiting(now);
            let gate = state.rare().gate.get_or_insert_default();
            let forwarded_to =
                forwarded_to.filter(|nest| Some(*nest) != old_nest && gate.begin_probe(*nest));
            // A probe that is already on its way may have reached the bird before it left.
            gate.awaited.extend(old_nest);
            Some((Vec::from_iter(forwarded_to.into_iter().chain(old_nest)), forwarding))
        });
        let Some((nests, forwarding)) = probes else { return };
        let forwarders = forwarding.as_ref().map(Arc::downgrade).unwrap_or_default();
        for nest in nests {
            let (entry, forwarders) = (self.clone(), forwarders.clone());
            self.home.spawn(async move {
                // A sender holds the old phase until its message is in a link.
                while forwarders.strong_count() > 0 {
                    sleep(LOOK_AGAIN).await;
                }
                entry.probe((nest, Course::ToBird), old_nest.is_some()).await;
            });
        }
    }

    /// Call this before a bird of this species hatches. If it comes here for its labels, this nest's own messages to it
    /// may still be on their way through the nest that the ring names.
    pub(crate) fn prepare_hatch(self: &Arc<Self>, species: SpeciesId) {
        if matches!(self.phase(), BirdPhase::Moved(_)) {
            self.close_gate(None);
        }
        let view = self.home.members.load();
        let first_hop = view.owner_for(self.hash, Needs::of(species));
        let may_have_messages =
            |nest: &NestId| !self.home.links_to(*nest, Some(self.hash)).is_empty();
        let Some(nest) = first_hop.filter(|nest| *nest != view.me()).filter(may_have_messages)
        else {
            return;
        };
        let is_probed = self.with(|state| {
            (state.is_gated() || (state.instance.is_none() && !view.is_uniform()))
                && state.rare().gate.get_or_insert_default().begin_probe(nest)
        });
        if is_probed {
            let entry = self.clone();
            self.home.spawn(async move { entry.probe((nest, Course::ToOwner), true).await });
        }
    }

    async fn probe(self: &Arc<Self>, (nest, course): (NestId, Course), is_for_arrival: bool) {
        let until = self.home.now() + PATIENCE;
        self.home.probe_through(&self.name, (nest, course), is_for_arrival).await;
        // What a nest has sent before it left may still wait in this nest's queue.
        let (plane, name) = (&self.home, self.name.as_str());
        while !plane.is_other_member(nest) && plane.queues.has_passing(name) && plane.now() < until
        {
            sleep(LOOK_AGAIN).await;
        }
        let is_open = self.with(|state| {
            let is_last = |gate: &mut Box<Gate>| {
                gate.awaited
                    .iter()
                    .position(|other| *other == nest)
                    .map(|at| gate.awaited.swap_remove(at));
                gate.awaited.is_empty()
            };
            if state.rare().gate.take_if(is_last).is_none() {
                return false;
            }
            state.inbox.sort(&self.home.settings.messages);
            state.notify_of_change();
            true
        });
        if is_open {
            self.home.look_up_again(self);
        }
    }

    /// Whether a message that follows its bird must go back, because the bird has gone on, or this nest is looking for it.
    ///
    /// If nests differ in species or labels, the sender may have chosen this nest only as the bird's future owner. So a
    /// nest that knows where the bird runs then forwards the message.
    pub(crate) fn returns(&self, message: &Envelope) -> bool {
        self.with(|state| match state.phase {
            BirdPhase::Moved(_) => self.home.members.load().is_uniform(),
            BirdPhase::Waiting(_) if probe::is_for_arrival(message) => {
                state.is_gated() && state.inbox.iter().all(|held| held.info().message == PROBE)
            }
            BirdPhase::Waiting(_) => state.is_gated(),
            _ => false,
        })
    }

    pub(crate) fn is_gated(&self) -> bool {
        self.with(|state| state.is_gated())
    }

    /// Resolves when the gate is open, or the nest is shut down.
    pub(crate) async fn gate_opened(&self) {
        let changes = self.changes();
        loop {
            let changed = pin!(changes.notified());
            if !self.is_gated() || self.is_gone() {
                return;
            }
            changed.await;
        }
    }

    /// If the entry has messages that aren't in a mailbox yet: the species that the first is for.
    ///
    /// A gated entry counts as a mailbox once its bird is to hatch here, because its messages then stay with the bird.
    pub(super) fn held_species(&self) -> Option<SpeciesId> {
        self.with(|state| {
            let is_held =
                state.phase.awaits_bird() || (state.is_gated() && state.instance.is_none());
            let first = state.inbox.first().filter(|_| is_held)?;
            Some(first.info().species)
        })
    }
}

impl Gate {
    /// Returns `false` if a probe is already on its way through this nest.
    fn begin_probe(&mut self, nest: NestId) -> bool {
        let is_new = !self.awaited.contains(&nest);
        self.awaited.extend(is_new.then_some(nest));
        is_new
    }
}
