//! Computes each nest's view of the flock's membership, and handles view changes.

use crate::rules::Rule;
use crate::state::{Card, Id, NAMES, NESTS, Set, View};
use crate::step::Step;

impl Step<'_> {
    /// Updates the view. (Real nests wait a moment, so that several joins lead to a single new
    /// view.)
    pub(crate) fn refresh_view(&mut self, me: Id) {
        let nest = self.nest(me);
        let present = (0..NESTS).filter(|&id| id == me || nest.alive.has(id));
        let view = present.fold(View::default(), |view, id| view.with(id, nest.cards[id]));
        let view = view.with_profiles(nest.profiles);
        if view != nest.view {
            self.enter(me, view);
        }
    }

    fn enter(&mut self, me: Id, view: View) {
        // A new member stops counting as a newcomer once its `Seal` message has confirmed the
        // current view. Check for such members now, because the view change below invalidates their
        // messages.
        self.drop_sealed_newcomers(me);
        let before = self.nest(me).view;
        let gone = Set(before.members().0 & !view.members().0);
        self.record_missing(me, before, gone);
        self.nest_mut(me).view = view;
        for id in gone.iter() {
            self.forget_member(me, id);
        }
        let new = Set(view.others(me).0 & !before.members().0);
        let by_record = if self.config.is_uniform(view) {
            !self.config.is_uniform(before) && self.follows(Rule::GainAfterMixed)
        } else {
            self.follows(Rule::GainInMixed)
        };
        let all_new = self.follows(Rule::NewcomersSeal);
        let nest = self.nest_mut(me);
        if by_record && let Err(at) = nest.since.binary_search_by_key(&before.0, |view| view.0) {
            nest.since.insert(at, before);
        }
        for name in (0..NAMES).filter(|_| !by_record) {
            if view.ring_owner(name) == Some(me) && before.ring_owner(name) != Some(me) {
                nest.gained |= 1 << name;
            }
        }
        nest.newcomers = if all_new {
            Set((nest.newcomers.0 | new.0) & view.others(me).0)
        } else {
            Set::default()
        };
        let reunion = !nest.newcomers.is_empty();
        for name in 0..self.config.names {
            if !self.owns(me, name) {
                // This nest doesn't own the name, so it stops waiting for the bird and refuses any
                // queued hand-overs. The refusals must go out before the `Seal` messages below. A
                // peer whose hand-over is refused keeps the bird, and must list it in its own
                // `Seal` message.
                self.here_mut(me, name).listed = [None; NESTS];
                self.return_offers(me, name);
            }
            self.here_mut(me, name).listed_to = self.destination(me, name);
        }
        if self.follows(Rule::SealsOnce) {
            // Invalidate the `Seal` messages that confirmed the previous view. Otherwise, they
            // would count again if this nest returned to that view.
            for kept in
                self.nest_mut(me).seals.iter_mut().flatten().filter(|kept| kept.seal.view == before)
            {
                kept.seal.view = View::default();
            }
        }
        let forget = self.follows(Rule::FreshReady);
        let nest = self.nest_mut(me);
        nest.entered += 1;
        self.world.were_ready[me] = Set::default();
        let nest = self.nest_mut(me);
        if forget {
            nest.ready = [View::default(); NESTS];
        }
        if self.follows(Rule::SealViews) {
            for id in view.others(me).iter() {
                self.send_seal(me, id);
            }
        }
        for id in view.others(me).iter() {
            if self.nest(me).seals[id].is_some_and(|kept| kept.seal.view == view) {
                self.apply_seal(me, id);
            }
        }
        if reunion {
            self.report_lost(me, None);
        }
        self.resend_asks_to_new_owners(me);
    }

    /// Discards the `Seal`, `Ready` and `Ended` messages received from the nest `gone`. If that
    /// nest never answered a hand-over, the bird becomes free to be handed over again.
    pub(crate) fn forget_member(&mut self, me: Id, gone: Id) {
        let nest = self.nest_mut(me);
        nest.seals[gone] = None;
        nest.ready[gone] = View::default();
        nest.newcomers.remove(gone);
        nest.early_ends.retain(|(from, _)| usize::from(*from) != gone);
        for here in &mut nest.names {
            here.listed[gone] = None;
        }
        if self.follows(Rule::FreeSnaps) {
            for here in &mut self.nest_mut(me).names {
                if let Some(snap) =
                    here.snap.as_mut().filter(|snap| snap.sent_to == Some(gone as u8))
                {
                    snap.sent_to = None;
                }
            }
        }
    }

    /// Whether this nest confirms view changes with `Seal` messages. A joining nest doesn't.
    pub(crate) fn seals(&self, me: Id) -> bool {
        self.nest(me).card(me) > Card::Joining
    }
}
