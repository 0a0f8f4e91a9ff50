//! Holds a bird's messages on this nest while older ones may still come from another.
//!
//! That is so when the bird arrives here, because its old mailbox follows it, and when this nest stops forwarding to
//! another. This nest then closes a *gate*, and sends a probe through the other nest. When the probe has returned, the
//! messages that came that way are put first, and the gate opens. Only then does the bird hatch.

use std::pin::pin;
use std::sync::Arc;

use flock_proto::{BirdName, Course, Needs, NestId, SpeciesId};
use tokio::time::sleep;

use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase, State};
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::order::{LOOK_AGAIN, PATIENCE};

#[derive(Default)]
pub(crate) struct Gate {
    /// The nests through which probes are on their way.
    awaited: Vec<NestId>,
    /// The nest on which the bird has run, if its mailbox is awaited.
    old_nest: Option<NestId>,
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
            gate.old_nest = old_nest.or(gate.old_nest);
            let nests = forwarded_to.into_iter().chain(old_nest);
            Some((nests.filter(|nest| gate.begin_probe(*nest)).collect::<Vec<_>>(), forwarding))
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
                entry.probe((nest, Course::ToBird)).await;
            });
        }
    }

    /// Call this before a bird of this species hatches. If it arrives here for its labels, this nest's own messages to it
    /// may still be on their way through the nest that the ring names.
    pub(crate) fn prepare_hatch(self: &Arc<Self>, species: SpeciesId) {
        if matches!(self.phase(), BirdPhase::Moved(_)) {
            self.close_gate(None);
        }
        let probed = self.with(|state| {
            let gate = state.rare.as_mut()?.gate.as_mut()?;
            let view = self.home.view();
            let first_hop = view.owner_for(self.hash, Needs::of(species));
            first_hop.filter(|nest| *nest != view.me() && gate.begin_probe(*nest))
        });
        if let Some(nest) = probed {
            let entry = self.clone();
            self.home.spawn(async move { entry.probe((nest, Course::ToOwner)).await });
        }
    }

    async fn probe(self: &Arc<Self>, (nest, course): (NestId, Course)) {
        let until = self.home.now() + PATIENCE;
        self.home.probe_through(&self.name, (nest, course), PATIENCE).await;
        // What a nest has sent before it left may still wait in this nest's queue.
        let (plane, name) = (&self.home, self.name.as_str());
        while !plane.is_other_member(nest) && plane.queues.has_passing(name) && plane.now() < until
        {
            sleep(LOOK_AGAIN).await;
        }
        let is_open = self.with(|state| {
            let is_last = |gate: &mut Box<Gate>| {
                gate.awaited.retain(|other| *other != nest);
                gate.awaited.is_empty()
            };
            let Some(gate) = state.rare().gate.take_if(is_last) else { return false };
            state.inbox.sort_by_key(
                |message| age_of(message, self.home.me(), gate.old_nest),
                &self.home.settings.messages,
            );
            state.notify_of_change();
            true
        });
        if is_open {
            self.home.look_up_again(self);
        }
    }

    /// Whether a message that follows its bird must go back, because the bird has gone on, or this nest is looking for it.
    pub(crate) fn returns_messages(&self) -> bool {
        self.with(|state| match state.phase {
            BirdPhase::Moved(_) => self.home.members.load().is_uniform(),
            BirdPhase::Waiting(_) => state
                .rare
                .as_ref()
                .and_then(|rare| rare.gate.as_ref())
                .is_some_and(|gate| gate.old_nest.is_none()),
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
    pub(super) fn held_species(&self) -> Option<SpeciesId> {
        self.with(|state| {
            let is_held = matches!(state.phase, BirdPhase::Waiting(_) | BirdPhase::BackingOff(_));
            let first = state.inbox.first().filter(|_| is_held || state.is_gated())?;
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

/// Ranks the ways by which a message can have come, the oldest first.
pub(in crate::cluster::delivery) fn age_of(
    message: &Envelope,
    me: NestId,
    old_nest: Option<NestId>,
) -> u8 {
    let (Some(link), info) = (message.came_over(), message.info()) else { return 3 };
    match info.course {
        _ if info.hop > 0 && Some(link.peer()) == old_nest => 0,
        Course::Back => 1,

        // This nest's own messages have come back from a detour.
        _ if info.origin == me => 2,
        _ => 3,
    }
}
