//! The barrier after a view change (rules 1, 2 and 4 in `rules.rs`). Each nest sends every member a
//! `Seal` message, which lists the registry operations that it knows and the birds that it must
//! hand over. A nest is *settled* once it has every member's message and the operations listed
//! there. It may then start and stop birds.

use crate::register::Ops;
use crate::rules::Rule;
use crate::state::{Ended, Frame, Id, Kept, NAMES, Seal, View};
use crate::step::Step;

impl Step<'_> {
    /// Rule 1: sends a `Seal` message. It contains this nest's view, the registry operations that
    /// this nest knows, and the birds that it must hand over to the receiver.
    pub(crate) fn send_seal(&mut self, me: Id, to: Id) {
        if to == me || !self.seals(me) {
            return;
        }
        let nest = self.nest(me);
        let fits = nest.seals[to].is_some_and(|kept| kept.seal.view == nest.view);
        let seal = Seal {
            view: nest.view,
            entered: nest.entered,
            wanted: !fits && self.follows(Rule::AskForSeals),
            known: nest.known,
            missing: nest.missing,
            listing: self.listing_for(me, to),
        };
        self.send(me, to, Frame::Seal(seal));
    }

    /// Stores a `Seal` message in place of the sender's previous one, and applies it if it is for
    /// the current view. A message for another view is kept, because this nest may enter that view.
    pub(crate) fn on_seal(&mut self, me: Id, from: Id, mut seal: Seal) {
        if !self.follows(Rule::SealsNameProfiles) {
            seal.view = seal.view.with_profiles(self.nest(me).profiles);
        }
        let fits = seal.view == self.nest(me).view;
        if !fits && !self.follows(Rule::KeepSeals) {
            return;
        }
        let wanted = std::mem::take(&mut seal.wanted);
        let knew = if self.minds_late_ops() { seal.known } else { 0 };
        let keep = self.follows(Rule::SealsKeepStates);
        let nest = self.nest_mut(me);
        nest.seals[from] = Some(Kept { seal, readied: false, knew });
        // Drop the sender's buffered `Ended` messages: the `Seal` message supersedes them, because
        // it lists all the instances that the sender still has. But keep any `Ended` message that
        // carries a bird's state.
        nest.early_ends
            .retain(|(by, ended)| usize::from(*by) != from || (keep && ended.left.is_some()));
        if fits {
            self.apply_seal(me, from);
            if wanted {
                self.send_seal(me, from);
            }
        }
    }

    /// Updates which instances this nest expects the nest `from` to hand over, according to that
    /// nest's stored `Seal` message.
    pub(crate) fn apply_seal(&mut self, me: Id, from: Id) {
        let Some(Kept { seal, .. }) = self.nest(me).seals[from] else { return };
        self.add_missing(me, seal.missing);
        let may_own = !self.is_uniform(me) && self.follows(Rule::KeepListings);
        let behind = self.lacks(me, seal.known);
        for name in 0..NAMES {
            let (before, now) = (self.here(me, name).listed[from], seal.listing[name]);
            match (before, now) {
                (_, Some(life)) => {
                    let taken = self.was_accepted(me, name, from, life.fence);
                    if (may_own || self.owns(me, name)) && !taken {
                        self.here_mut(me, name).listed[from] = Some(life);
                    }
                }
                // The sender no longer has this instance. The bird may have been stopped by a
                // registry operation that this nest hasn't received yet. So keep waiting until the
                // sender's operations have arrived.
                (Some(life), None) if behind && self.follows(Rule::EndsInOrder) => {
                    let after = self.world.register.of(seal.known, from);
                    let ended = Ended { name: name as u8, life, after, left: None };
                    self.nest_mut(me).early_ends.push((from as u8, ended));
                }
                (Some(_), None) => self.unlist(me, name, from),
                (None, None) => {}
            }
        }
    }

    fn lacks(&self, me: Id, ops: Ops) -> bool {
        ops & !self.nest(me).known != 0
    }

    /// Whether this nest still waits for the nest `id`. It needs that nest's `Seal` message for the
    /// current view, and the registry operations listed there.
    fn is_waited_for(&self, me: Id, id: Id) -> bool {
        let nest = self.nest(me);
        nest.seals[id].is_none_or(|Kept { seal, .. }| {
            (seal.view != nest.view && self.follows(Rule::SealsNameViews))
                || (self.lacks(me, seal.known) && self.follows(Rule::CoverSeals))
        })
    }

    /// Removes a member from `newcomers` once its `Seal` message and registry operations have
    /// arrived. The member stays removed even if the view changes afterwards.
    pub(crate) fn drop_sealed_newcomers(&mut self, me: Id) {
        for id in self.nest(me).newcomers.iter() {
            if !self.is_waited_for(me, id) {
                self.nest_mut(me).newcomers.remove(id);
                self.require_informed_seals(me, Rule::ResealAfterNewcomers);
            }
        }
    }

    /// Rule 2: checks whether every member's `Seal` message and registry operations have arrived.
    /// If so, this nest may start and stop birds under its newly owned names, and it sends the
    /// `Ready` messages.
    pub(crate) fn check_settled(&mut self, me: Id) {
        self.drop_covered(me);
        self.drop_sealed_newcomers(me);
        let nest = self.nest(me);
        if nest.has_gains() && nest.newcomers.is_empty() {
            let mut others = nest.view.others(me).iter();
            if others.all(|id| !self.is_waited_for(me, id) && !self.is_uninformed(me, id)) {
                self.nest_mut(me).gained = 0;
                self.nest_mut(me).since.clear();
                if !self.is_uniform(me) {
                    self.nest_mut(me).must_know = 0;
                }
            }
        }
        let nest = self.nest(me);
        if !nest.has_gains() && nest.newcomers.is_empty() {
            self.report_ready(me);
        }
    }

    /// Clears `known` in each stored `Seal` message whose registry operations have all arrived.
    fn drop_covered(&mut self, me: Id) {
        let nest = self.nest(me);
        let covered = |kept: &Kept| kept.seal.known != 0 && kept.seal.known & !nest.known == 0;
        if nest.seals.iter().flatten().any(covered) {
            let nest = self.nest_mut(me);
            for kept in nest.seals.iter_mut().flatten() {
                if kept.seal.known & !nest.known == 0 {
                    kept.seal.known = 0;
                }
            }
        }
    }

    /// Whether this nest may start and stop birds of this name.
    pub(crate) fn is_settled(&self, me: Id, name: usize) -> bool {
        let nest = self.nest(me);
        nest.newcomers.is_empty()
            && nest.gained >> name & 1 == 0
            && nest.since.iter().all(|&view| self.owner_in(me, view, name) == Some(me))
            && !self.may_run_on_missing(me, name)
    }

    /// Rule 4: sends a `Ready` message to each member whose `Seal` message lists birds, so that the
    /// member hands them over.
    fn report_ready(&mut self, me: Id) {
        let view = self.nest(me).view;
        for id in view.others(me).iter() {
            let due = self.nest(me).seals[id].filter(|Kept { seal, readied, .. }| {
                let covered = seal.known == 0 || !self.follows(Rule::CoverSeals);
                seal.view == view && !readied && covered && seal.listing.iter().any(Option::is_some)
            });
            if let Some(mut kept) = due {
                kept.readied = true;
                if self.config.has_placement() {
                    // Record that this nest stays ready until the view changes. A registry change
                    // may later assign more of the peer's birds to this nest. The peer may hand
                    // those over without a second `Ready` message.
                    self.world.were_ready[id].insert(me);
                }
                self.nest_mut(me).seals[id] = Some(kept);
                self.send(me, id, Frame::Ready { view, entered: kept.seal.entered });
            }
        }
    }

    /// Records that another nest is ready to take over birds. Ignores a stale `Ready` message: a
    /// reply to a `Seal` message from an earlier view.
    pub(crate) fn on_ready(&mut self, me: Id, from: Id, view: View, entered: u8) {
        if entered == self.nest(me).entered || !self.follows(Rule::FreshReady) {
            self.nest_mut(me).ready[from] = view;
        }
    }
}
