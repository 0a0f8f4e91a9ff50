//! Starts and ends birds, and resolves conflicts between two instances of a bird. Decides when the
//! owner of a name may hatch its bird (rule 3 in `rules.rs`).

use crate::register::OpKind;
use crate::rules::Rule;
use crate::state::{Bird, Ended, Frame, Id, Instance, InstancePhase, Lost, Name, Snapshot};
use crate::states::Before;
use crate::step::Step;

impl Step<'_> {
    /// Hatches, ends or moves the bird of this name, as this nest's view and registry require.
    /// Returns `false` if there is nothing to do.
    pub(crate) fn consider(&mut self, me: Id, name: Name) -> bool {
        if !self.is_uniform(me) {
            self.follow_owner(me, name);
        }
        if self.follows(Rule::LostStatesFollowOwners) {
            self.redirect_lost(me, name);
        }
        match self.here(me, name).bird {
            Some(bird) if bird.phase == InstancePhase::Running => {
                self.consider_living(me, name, bird)
            }
            Some(_) => false,
            None => self.consider_absent(me, name),
        }
    }

    fn consider_living(&mut self, me: Id, name: Name, bird: Bird) -> bool {
        let birth = bird.life.birth;
        if self.is_stopping(me, name) && self.registration(me, name) == Some(birth) {
            self.here_mut(me, name).bird = Some(Bird { ends_here: true, ..bird });
            return self.end(me, name);
        }
        if !self.is_alive(me, name, birth) {
            let lost = self.registration(me, name).is_some();
            self.check_end(me, name, birth);
            return if lost && !self.follows(Rule::LosersEnd) { false } else { self.end(me, name) };
        }
        if self.nest(me).stopped {
            return self.set_phase(me, name, InstancePhase::Departing);
        }
        if !self.owns(me, name) {
            return self.depart_when_ready(me, name);
        }
        if !self.may_hatch(me, name) || !self.is_accounted_for(me, name) {
            return false;
        }
        let known = self.nest(me).known;
        let Some(winner) = self.registration(me, name) else { return false };
        if winner != birth {
            // Another bird with the same name has won a conflict, so this bird must end.
            return self.follows(Rule::LosersEnd) && self.end(me, name);
        }
        let mut done = false;
        if !self.here(me, name).offers.is_empty() {
            self.take_offers(me, name, Some(winner));
            done = true;
        }
        let records = self.world.register.records(known, name);
        if records.count_ones() > 1 {
            self.issue(me, OpKind::Overwrite, name, Some(winner), records, None);
            done = true;
        }
        done
    }

    fn consider_absent(&mut self, me: Id, name: Name) -> bool {
        if !self.owns(me, name) {
            return self.move_on(me, name);
        }
        if self.nest(me).stopped || !self.may_hatch(me, name) || !self.is_accounted_for(me, name) {
            return false;
        }
        if self.must_stay_idle(me) {
            return false;
        }
        let winner = self.registration(me, name);
        let had_offers = !self.here(me, name).offers.is_empty();
        let offer = self.take_offers(me, name, winner);
        let snap = self.here(me, name).snap.as_ref();
        let under_way =
            snap.is_some_and(|snap| snap.sent_to.is_some()) && self.follows(Rule::SentSnapsWait);
        if under_way && offer.is_none() {
            // This nest has handed the bird over to another nest, which may already run it. The
            // bird may hatch here only after that nest has answered.
            return had_offers;
        }
        let moves = offer.is_some() || snap.is_some_and(|snap| Some(snap.life.birth) == winner);
        let stopping = self.is_stopping(me, name);
        if let Some(birth) = winner.filter(|&birth| !stopping && !self.eligible(birth).has(me))
            && self.follows(Rule::HatchOnlyEligible)
        {
            self.keep_unplaced(me, name, birth, offer);
            return had_offers;
        }
        let kept = self.here_mut(me, name).snap.take();
        let Some(birth) = winner else { return had_offers || kept.is_some() };
        if stopping {
            self.finish_stop(me, name, birth);
            return true;
        }
        let kept = kept.map(|snap| Before::kept(snap, birth));
        self.check_hatch(me, name, birth, moves);
        self.hatch(me, name, birth, offer.or(kept).unwrap_or_default());
        true
    }

    /// Whether this nest has all the view confirmations (`Seal` messages) needed to hatch this
    /// bird.
    fn may_hatch(&self, me: Id, name: Name) -> bool {
        self.is_settled(me, name) || !self.follows(Rule::DecideSettled)
    }

    /// Whether every instance of this bird that a peer reported has since ended or been handed
    /// over. Until then, this nest must not hatch the bird (rule 3 in `rules.rs`).
    fn is_accounted_for(&self, me: Id, name: Name) -> bool {
        let here = self.here(me, name);
        let winner = self.registration(me, name);
        let offered = |from: Id| here.offers.iter().any(|offer| usize::from(offer.from) == from);
        let waits = |(from, listed): (Id, &Option<Instance>)| {
            let every = self.follows(Rule::AwaitEveryBirth);
            let counts = listed.filter(|life| every || Some(life.birth) == winner);
            counts.is_some() && !offered(from)
        };
        let some = !here.offers.is_empty() && !self.follows(Rule::AwaitEveryListing);
        some || !self.follows(Rule::AwaitListed) || !here.listed.iter().enumerate().any(waits)
    }

    fn hatch(&mut self, me: Id, name: Name, birth: u8, before: Before) {
        let fence = self.fresh_fence(me);
        let life = Instance { birth, fence };
        let (past, memory) = self.inherit(me, name, before);
        let bird = Bird { life, phase: InstancePhase::Running, past, memory, ends_here: false };
        self.here_mut(me, name).bird = Some(bird);
    }

    fn set_phase(&mut self, me: Id, name: Name, phase: InstancePhase) -> bool {
        if let Some(bird) = &mut self.here_mut(me, name).bird {
            bird.phase = phase;
        }
        true
    }

    fn end(&mut self, me: Id, name: Name) -> bool {
        self.set_phase(me, name, InstancePhase::Ending)
    }

    /// Removes an instance that has finished shutting down, and tells the name's owner that the
    /// instance has ended.
    pub(crate) fn on_over(&mut self, me: Id, name: Name) {
        if let Some(bird) = self.here_mut(me, name).bird.take() {
            self.follow_up(me, name, bird);
        }
        self.round(me);
    }

    /// Removes the record of a bird that has ended by itself. If another record of the same name
    /// has won a conflict, that record is kept.
    pub(crate) fn on_end_of_itself(&mut self, me: Id, name: Name) {
        self.world.budget.ends -= 1;
        let Some(bird) = self.here_mut(me, name).bird.take() else { return };
        if self.is_alive(me, name, bird.life.birth) {
            let known = self.nest(me).known;
            let records = self.world.register.records(known, name);
            let winner = self.registration(me, name);
            if winner == Some(bird.life.birth) {
                self.issue(me, OpKind::End, name, None, records, None);
            } else {
                let kind =
                    if self.is_stopping(me, name) { OpKind::Mark } else { OpKind::Overwrite };
                self.issue(me, kind, name, winner, records, None);
            }
        }
        // The bird has ended for good, so losing its state is allowed.
        self.world.excused |= bird.memory;
        self.follow_up(me, name, Bird { ends_here: true, ..bird });
        self.round(me);
    }

    /// Tells the name's owner that an instance has ended here. If the instance lost a conflict,
    /// also records the instance in `lost`, so that the report can be repeated.
    fn follow_up(&mut self, me: Id, name: Name, bird: Bird) {
        let left = self.left_by(me, name, bird);
        self.report_ended(me, name, bird.life, left);
        if self.registration(me, name).is_some() || self.here(me, name).lost.is_some() {
            let reported_to = self.owner(me, name).map(|id| id as u8);
            self.here_mut(me, name).lost = Some(Lost { life: bird.life, reported_to, left });
        }
    }

    /// Rule 3: reports to the name's current owner that an instance has ended. The owner may need
    /// this report before it can hatch the bird.
    pub(crate) fn report_ended(
        &mut self,
        me: Id,
        name: Name,
        life: Instance,
        left: Option<Snapshot>,
    ) {
        let owner = self.owner(me, name).filter(|&owner| owner != me);
        let former = self.here_mut(me, name).listed_to.take_if(|id| Some(Id::from(*id)) != owner);
        let after = self.world.register.of(self.nest(me).known, me);
        let ended = Ended { name: name as u8, life, after, left };
        if let Some(owner) = owner.filter(|_| self.follows(Rule::TellEnds)) {
            self.send(me, owner, Frame::Ended(ended));
        }
        if let Some(former) = former.filter(|_| self.follows(Rule::TellFormerOwners)) {
            self.send(me, former.into(), Frame::Ended(Ended { left: None, ..ended }));
        }
    }

    /// Applies an `Ended` message. If this nest lacks some of the sender's earlier registry
    /// operations, buffers the message until they arrive.
    pub(crate) fn on_ended(&mut self, me: Id, from: Id, ended: Ended) {
        let known = ended.after & !self.nest(me).known == 0;
        if known || !self.follows(Rule::EndsInOrder) {
            self.account_for_end(me, from, ended);
        } else {
            self.nest_mut(me).early_ends.push((from as u8, ended));
        }
    }

    pub(crate) fn finish_early_ends(&mut self, me: Id) {
        let known = self.nest(me).known;
        let is_due = |(_, ended): &(u8, Ended)| ended.after & !known == 0;
        if !self.nest(me).early_ends.iter().any(is_due) {
            return;
        }
        let (due, rest) =
            std::mem::take(&mut self.nest_mut(me).early_ends).into_iter().partition(is_due);
        self.nest_mut(me).early_ends = rest;
        let due: Vec<(u8, Ended)> = due;
        for (from, ended) in due {
            self.account_for_end(me, usize::from(from), ended);
        }
    }

    fn account_for_end(&mut self, me: Id, from: Id, ended: Ended) {
        let name = usize::from(ended.name);
        let is_that =
            |life: Option<Instance>| life.is_some_and(|life| life.birth == ended.life.birth);
        if is_that(self.here(me, name).listed[from]) {
            self.unlist(me, name, from);
        }
        if self.follows(Rule::EndsReachSeals)
            && let Some(kept) = &mut self.nest_mut(me).seals[from]
            && is_that(kept.seal.listing[name])
        {
            // Also remove the instance from the stored copy of the sender's `Seal` message.
            // Otherwise, applying that message in a later view would make this nest wait for an
            // instance that has already ended.
            kept.seal.listing[name] = None;
        }
        let goes_on = self.owns(me, name) && self.registration(me, name).is_some();
        let may_own = !self.is_uniform(me) && self.follows(Rule::KeepEarlyStates);
        if let Some(left) = ended.left.filter(|_| goes_on || may_own) {
            self.merge(me, name, left);
        }
    }

    /// Stops waiting for the instance of this bird on the nest `from` to be handed over or to end.
    pub(crate) fn unlist(&mut self, me: Id, name: Name, from: Id) {
        self.here_mut(me, name).listed[from] = None;
    }

    /// Repeats the reports about instances that ended here after losing a conflict. With
    /// `Some(owner)`, only the reports to that nest are repeated.
    pub(crate) fn report_lost(&mut self, me: Id, owner: Option<Id>) {
        for name in 0..self.config.names {
            if owner.is_none() || self.owner(me, name) == owner {
                self.tell_lost_life(me, name);
            }
        }
    }

    pub(crate) fn tell_lost_life(&mut self, me: Id, name: Name) {
        let here = self.here(me, name);
        if let Some(Lost { life, left, .. }) = here.lost
            && here.bird.is_none()
            && here.snap.is_none()
            && self.follows(Rule::RepeatLost)
        {
            self.report_ended(me, name, life, left);
        }
    }

    /// Restores the registry record of a bird that still runs here. The record was removed because
    /// another instance ended by itself, but the local instance must keep running.
    pub(crate) fn outlive(&mut self, me: Id, name: Name) {
        let Some(bird) =
            self.here(me, name).bird.filter(|bird| bird.phase == InstancePhase::Running)
        else {
            return;
        };
        if !self.follows(Rule::LivesOutlive) {
            return;
        }
        let records = self.world.register.records(self.nest(me).known, name);
        let mut same = 0;
        for (at, op) in self.world.register.each(records) {
            same |= u16::from(op.birth == bird.life.birth) << at;
        }
        self.issue(me, OpKind::ReAdd, name, Some(bird.life.birth), same, None);
        if let Some(bird) = &mut self.here_mut(me, name).bird {
            bird.ends_here = false;
        }
    }
}
