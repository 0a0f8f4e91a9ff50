//! Decides when a leaving nest may go: it has handed its birds over, and the other nests have its
//! registry operations and its last seal.
//!
//! If no nest takes a bird over in time, this nest ends the bird before it goes. Otherwise another
//! nest would hatch the bird while it still runs here. The last nest of a flock has nowhere to move
//! its birds, so it only lets them finish their calls.

use std::collections::BTreeSet;

use crate::nest::birds::Birds;
use crate::nest::io::Io;
use crate::nest::io::timers::Timer;
use crate::nest::moves;
use crate::registry::Vector;
use crate::{BirdName, Event, NestId, NestState, ReqId, Time};

/// The state of this nest while it is leaving the flock.
///
/// Phase 1 hands the birds over. If [`Timer::Leave`] fires first, phase 2 ends the remaining birds
/// and waits for them. If it fires again, this nest leaves anyway.
#[derive(Debug)]
pub(super) struct Leave {
    req: ReqId,
    /// Birds that were ended here because they couldn't be handed over in time.
    cut_short: Option<BTreeSet<BirdName>>,
    /// The version vector that all peers must reach before this nest leaves. This is a copy, taken
    /// after this nest's last operation. The live vector would be a moving target, because other
    /// nests keep writing.
    required: Option<Vector>,
    /// When this nest may next ask its peers whether they have its seal.
    asks_at: Time,
}

impl Leave {
    pub(super) fn begin(io: &mut Io, req: ReqId) -> Self {
        io.leave_began = Some(io.now());
        io.timers.set(Timer::Leave, io.now() + io.config.leave_for);
        Self { req, cut_short: None, required: None, asks_at: io.now() }
    }

    /// Whether this nest may go now. Ends the remaining birds if the time for hand-overs is up.
    pub(super) fn may_go(&mut self, io: &mut Io, birds: &mut Birds, is_delayed: bool) -> bool {
        let is_late = io.now() >= io.timers.get(Timer::Leave);
        if self.cut_short.is_some() {
            return is_late || birds.parts().instances.is_birdless();
        }
        let waits = is_delayed && !io.view().ring().is_empty();
        if (self.is_done(io, birds) && !waits) || (is_late && birds.parts().instances.is_birdless())
        {
            return true;
        }
        if is_late {
            self.cut_short = Some(birds.end_all(io));
            io.timers.set(Timer::Leave, io.now() + io.config.end_for);
        }
        false
    }

    /// Notes that a bird has stopped for its hand-over. That can still succeed, even if the time
    /// for hand-overs was up just before.
    pub(super) fn note_departed(&mut self, io: &mut Io, birds: &Birds, name: &BirdName) {
        if let Some(names) = &mut self.cut_short {
            names.remove(name);
        } else if birds.parts().instances.birds.len() > io.config.depart_window {
            // So many birds take turns in the driver, too, for example to save their states.
            moves::prolong_leave(io);
        }
    }

    /// Returns the user's request, and the birds that weren't handed over.
    pub(super) fn finish(self, io: &mut Io, birds: &Birds) -> (ReqId, Vec<BirdName>) {
        let instances = birds.parts().instances;
        let mut left_behind = self.cut_short.unwrap_or_default();
        left_behind
            .extend(instances.names().chain(instances.offers().map(|offer| offer.0)).cloned());
        let unsent = instances.suspended.keys().filter(|name| io.is_transferring(name));
        for bird in unsent.cloned().collect::<Vec<_>>() {
            let why = "its nest had to leave before the state was sent; raise `leave_timeout`";
            io.report(Event::StateLost { bird, why: why.into() });
        }
        birds.parts().reminders.report_lost_reminders(io);
        (self.req, left_behind.into_iter().collect())
    }

    /// Whether the other nests have everything that they can take over.
    fn is_done(&mut self, io: &mut Io, birds: &mut Birds) -> bool {
        let (view, parts) = (io.view(), birds.parts());
        if view.member(io.id()).is_some_and(|me| me.state != NestState::Leaving)
            || view.members().iter().any(|member| member.state == NestState::Joining)
        {
            return false;
        }
        let all_agree = view.others().all(|id| parts.agreement.has_sealed(id));
        if view.ring().is_empty() {
            // No nest can take the birds over, so this nest waits until they have finished their
            // calls. It gives their states up only if no other leaver knows of a nest that stays.
            return parts.instances.is_birdless() && (all_agree || parts.instances.is_empty());
        }
        parts.instances.is_empty()
            && io.frames_in_transfer().next().is_none()
            && !parts.agreement.outgoing.has_work()
            && parts.requests.is_idle()
            && parts.reminders.lacking_reminders(io.peers()).is_empty()
            && parts.registry.last_dot().seq <= parts.replication.pushed()
            && all_agree
            // Ask both questions at once.
            && (self.have_peers_caught_up(io, birds) & self.have_peers_our_seal(io, birds))
    }

    /// Whether the nests that stay have this nest's seal. They learn from nothing else which
    /// requests it has executed, and which fencing tokens they must exceed.
    fn have_peers_our_seal(&mut self, io: &mut Io, birds: &mut Birds) -> bool {
        let staying = io.view().members().iter().filter(|member| member.state == NestState::Up);
        let agreement = birds.parts().agreement;
        let lacking: Vec<NestId> =
            staying.map(|member| member.id).filter(|id| !agreement.has_our_seal(*id)).collect();
        if !lacking.is_empty() && self.asks_at <= io.now() {
            lacking.iter().for_each(|id| birds.exchange_seals(io, *id));
            self.asks_at = io.now() + io.config.ask_every;
            io.timers.advance(Timer::Sync, self.asks_at);
        }
        lacking.is_empty()
    }

    fn have_peers_caught_up(&mut self, io: &mut Io, birds: &mut Birds) -> bool {
        let (known, replication) = (birds.registry().vector(), birds.parts().replication);
        self.required.take_if(|required| required.seq(io.id()) < known.seq(io.id()));
        let required = self.required.get_or_insert_with(|| known.clone());
        let behind: Vec<NestId> =
            io.view().others().filter(|id| !replication.has_all(*id, required)).collect();
        let again = io.now() + io.config.ask_every;
        if !behind.is_empty() && io.timers.get(Timer::Sync) > again {
            // Some peers still lack operations. Poll them more often than usual, because this nest
            // learns only from their replies that they have caught up.
            behind.iter().for_each(|id| birds.send_digests(io, *id));
            io.timers.set(Timer::Sync, again);
        }
        behind.is_empty()
    }
}
