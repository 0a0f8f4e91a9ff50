//! Checks the model's invariants: in every state, for every answer to a user, and whenever the
//! flock is quiescent.

use crate::actions::letter;
use crate::config::{Policy, RequestKind};
use crate::register::OpKind;
use crate::state::{Card, Cut, Id, Name, Outcome};
use crate::step::Step;

impl Step<'_> {
    /// Checks what must hold in every state.
    pub(crate) fn check(&mut self) {
        self.record_ready();
        for name in 0..self.config.names {
            self.check_lives(name);
            self.check_eligible(name);
        }
    }

    /// Checks that each bird runs only on nests that the configuration allows for it.
    fn check_eligible(&mut self, name: Name) {
        for id in 0..self.config.nests {
            if self.here(id, name).bird.is_some_and(|bird| !self.eligible(bird.life.birth).has(id))
            {
                let what = format!("bird {} runs on nest {id}, which isn't eligible", letter(name));
                self.fail("eligible", what);
            }
        }
    }

    pub(crate) fn check_retry(&mut self, request: usize) {
        if self.config.prompt {
            self.fail("no delay", format!("request {request} needs a retry"));
        }
    }

    /// Checks that no bird runs on two nests. Duplicates are tolerated if the two nests may have
    /// declared each other dead. With the policy `Majority`, a partition alone doesn't permit a
    /// duplicate.
    fn check_lives(&mut self, name: Name) {
        let lives: Vec<Id> =
            self.running().filter(|&id| self.here(id, name).bird.is_some()).collect();
        for (at, &one) in lives.iter().enumerate() {
            for &other in &lives[..at] {
                let apart = self.config.side(one) != self.config.side(other)
                    || self.world.cut == Cut::Healed;
                let strict = match self.config.policy {
                    Policy::Majority if self.config.budget.misjudged == 0 => {
                        !self.may_live_on_frozen(name)
                    }
                    _ if self.config.is_smooth() => !self.world.apart,
                    _ => {
                        let see = |one: Id, other: Id| self.nest(one).view.has(other);
                        let never_apart =
                            !apart && !self.world.apart && self.config.budget.misjudged == 0;
                        see(one, other) && see(other, one) && never_apart
                    }
                };
                if strict {
                    self.fail(
                        "runs once",
                        format!("bird {} runs on nests {other} and {one}", letter(name)),
                    );
                }
            }
        }
    }

    /// Records in `were_ready` which owners are ready to take over a bird from another nest. An
    /// owner is ready when both nests have the same view, and all members have confirmed it.
    fn record_ready(&mut self) {
        for me in 0..self.config.nests {
            for name in 0..self.config.names {
                let nest = self.nest(me);
                if nest.names[name].bird.is_none() {
                    continue;
                }
                let Some(owner) = self.owner(me, name).filter(|&owner| owner != me) else {
                    continue;
                };
                let them = self.nest(owner);
                if them.view == nest.view && !them.has_gains() && them.newcomers.is_empty() {
                    self.world.were_ready[me].insert(owner);
                }
            }
        }
    }

    /// Checks that a bird stops for a move only after its new owner was ready to take it over.
    pub(crate) fn check_departing(&mut self, me: Id, owner: Id, name: Name) {
        if !self.world.were_ready[me].has(owner) {
            let what = format!(
                "bird {} stops in order to move, but nest {owner} isn't ready",
                letter(name)
            );
            self.fail("no interruption", what);
        }
    }

    /// Checks that a nest has a valid reason to end a bird whose registry record was removed. A
    /// user's stop request is a valid reason. Another instance ending by itself is not.
    pub(crate) fn check_end(&mut self, me: Id, name: Name, birth: u8) {
        let known = self.nest(me).known;
        let ops = self
            .world
            .register
            .each(known)
            .filter(|(_, op)| !op.writes() && usize::from(op.name) == name);
        let only_ends = ops.into_iter().all(|(_, op)| op.kind == OpKind::End);
        let lost = self
            .world
            .register
            .each(known)
            .any(|(_, op)| op.writes() && op.birth != birth && op.covers >> birth & 1 == 1);
        if only_ends && !lost && self.registration(me, name).is_none() {
            let what = format!(
                "bird {} (#{birth}) on nest {me} must end because another instance ended by itself",
                letter(name)
            );
            self.fail("active instance survives", what);
        }
    }

    /// Checks that a nest is right to treat a name as free. The nest is wrong if a bird of this
    /// name exists, or if a peer has reported a live bird of this name in a `Seal` message.
    pub(crate) fn check_denial(&mut self, me: Id, name: Name) {
        if self.is_whole() && self.is_sure(name) {
            self.fail(
                "requests",
                format!("nest {me} treats the name {} as free, but the bird exists", letter(name)),
            );
        }
        let listed = self.here(me, name).listed;
        let denied = listed.iter().flatten().find(|life| !self.world.register.is_over(life.birth));
        if let Some(life) = denied {
            let what = format!(
                "nest {me} treats the name {} as free, but bird #{} is listed there",
                letter(name),
                life.birth
            );
            self.fail("requests", what);
        }
    }

    /// Checks that a hatching bird hasn't been stopped. If the bird hatches without a hand-over,
    /// also checks that no other nest runs it or holds its state. Both checks are skipped if the
    /// configuration lets nests declare each other dead.
    pub(crate) fn check_hatch(&mut self, me: Id, name: Name, birth: u8, moves: bool) {
        if !self.config.is_smooth() {
            return;
        }
        if self.world.register.is_over(birth) {
            self.fail(
                "no resurrection",
                format!(
                    "bird {} (#{birth}) hatches on nest {me} after it was stopped",
                    letter(name)
                ),
            );
        }
        if moves {
            return;
        }
        let holds = |id: &Id| {
            let here = self.here(*id, name);
            let bird = here.bird.is_some_and(|bird| bird.life.birth == birth);
            *id != me && (bird || here.snap.as_ref().is_some_and(|snap| snap.life.birth == birth))
        };
        let holder = self.running().find(holds);
        if let Some(holder) = holder {
            let what = format!(
                "bird {} hatches without its state on nest {me}, but nest {holder} has it",
                letter(name)
            );
            self.fail("keeps its state", what);
        }
    }

    /// Checks that a nest which executes a request has a quorum, and that the request has no answer
    /// yet.
    pub(crate) fn check_decision(&mut self, me: Id, request: usize) {
        if !self.sees_majority(me) {
            self.fail(
                "majority",
                format!("request {request} is decided on nest {me}, which sees too few others"),
            );
        }
        if self.world.asks[request].answer.is_some() {
            self.fail("requests", format!("request {request} is decided after its answer"));
        }
    }

    /// Checks that a start request never fails with "already exists" because of the bird that it
    /// started itself.
    pub(crate) fn check_refusal(&mut self, request: usize, born: Option<u8>) {
        if born == Some(request as u8) {
            self.fail(
                "requests",
                format!("request {request} is refused because of the bird that it started itself"),
            );
        }
    }

    /// Checks that a start request isn't executed twice. An earlier execution counts only if a
    /// running nest still knows its registry operation.
    pub(crate) fn check_start(&mut self, request: usize) {
        let parted = self.world.apart
            || self.config.budget.crashes > 0
            || self.config.side != 0
            || self.config.budget.misjudged > 0;
        let known = self.running().fold(0, |known, id| known | self.nest(id).known);
        // After a view change, the request may start the bird a second time. This is allowed only
        // if another user stopped the bird before the request was answered.
        let changed = self.running().any(|id| self.nest(id).entered > 1);
        let again = self.world.register.each(known).any(|(birth, op)| {
            let same = op.kind == OpKind::Start && op.request == Some(request as u8);
            same && !(changed && self.world.register.is_over(birth))
        });
        if again && !parted {
            self.fail("requests", format!("request {request} is executed twice"));
        }
    }

    /// Checks an answer that a user receives. Once a stop request is answered, no nest may still
    /// run the stopped bird.
    pub(crate) fn check_answer(&mut self, request: usize, outcome: Outcome, op: Option<u8>) {
        let whole = self.is_whole();
        let name = self.config.requests[request].name;
        match (outcome, op) {
            (Outcome::Stopped, Some(op)) if whole => {
                let covers = self.world.register.op(op).covers;
                let stopped = |id: &Id| {
                    let bird = self.here(*id, name).bird;
                    bird.is_some_and(|bird| {
                        self.world.register.each(covers).any(|(_, op)| op.birth == bird.life.birth)
                    })
                };
                let runs = self.running().find(stopped);
                if let Some(id) = runs {
                    self.fail(
                        "requests",
                        format!(
                            "request {request} is answered, but nest {id} still runs the stopped bird"
                        ),
                    );
                }
            }
            _ => {}
        }
    }

    /// Whether the flock is certain to be in one piece. The configuration must allow neither a
    /// partition nor false failure detection, and no nest may have formed a separate flock.
    const fn is_whole(&self) -> bool {
        self.config.side == 0 && self.config.budget.misjudged == 0 && !self.world.apart
    }

    /// Whether a bird of this name certainly exists. All of these must hold:
    ///
    /// - The bird existed from the beginning, or its start was acknowledged.
    /// - The bird hasn't ended.
    /// - A running nest knows of it.
    fn is_sure(&self, name: Name) -> bool {
        let known = self.running().fold(0, |known, id| known | self.nest(id).known);
        let births = self.world.register.each(known).filter(|(_, op)| op.kind == OpKind::Start);
        births.filter(|(_, op)| usize::from(op.name) == name).any(|(birth, op)| {
            let answered = op.request.is_none_or(|request| {
                self.world.asks[usize::from(request)]
                    .answer
                    .is_some_and(|(outcome, _)| outcome == Outcome::Started)
            });
            answered && !self.world.register.is_over(birth)
        })
    }

    /// Checks what must hold when the flock is quiescent, which means that nothing more happens by
    /// itself.
    pub(crate) fn check_rest(&mut self) {
        let running: Vec<Id> = self.running().collect();
        let Some(&first) = running.first() else { return };
        for &id in &running {
            match self.nest(id).card(id) {
                Card::Up => {}
                Card::Joining => {
                    return self.fail("no deadlock", format!("nest {id} never finishes joining"));
                }
                _ => return self.fail("no deadlock", format!("nest {id} never finishes leaving")),
            }
            if self.nest(id).view != self.nest(first).view
                || self.nest(id).known != self.nest(first).known
            {
                return self.fail("no deadlock", format!("nests {first} and {id} never agree"));
            }
            let nest = self.nest(id);
            let has_gains = nest.gained & owned(self, id) != 0 || !nest.since.is_empty();
            if has_gains || !nest.newcomers.is_empty() {
                return self.fail("no deadlock", format!("nest {id} never settles"));
            }
        }
        for name in 0..self.config.names {
            self.check_place(&running, name);
        }
        for request in 0..self.config.requests.len() {
            self.check_promise(first, request);
        }
        self.check_memories(first);
    }

    /// Checks that every registered bird runs on the owner of its name and nowhere else, and that
    /// all hand-overs are complete. If no nest can run the bird, the owner may store its state
    /// instead.
    fn check_place(&mut self, running: &[Id], name: Name) {
        let Some(owner) = self.owner(running[0], name) else { return };
        let winner = self.registration(owner, name);
        let called = letter(name);
        let unplaced =
            winner.is_some_and(|birth| !running.iter().any(|&id| self.eligible(birth).has(id)));
        if self.is_stopping(owner, name) {
            return self.fail("no deadlock", format!("the stop of bird {called} never completes"));
        }
        for &id in running {
            let here = self.here(id, name);
            if here.listed.iter().any(Option::is_some) {
                // A stale entry in `listed` would keep this nest from hatching a later bird of this
                // name.
                let what = format!("nest {id} waits for an instance of {called} that never comes");
                return self.fail("no deadlock", what);
            }
            if (here.snap.is_some() && !(unplaced && id == owner)) || !here.offers.is_empty() {
                return self.fail(
                    "no deadlock",
                    format!("nest {id} keeps the stopped bird {called} and never hands it over"),
                );
            }
            if let Some(bird) = here.bird
                && (id != owner || Some(bird.life.birth) != winner)
            {
                return self.fail(
                    "at its owner",
                    format!("bird {called} runs on nest {id} but shouldn't"),
                );
            }
        }
        if winner.is_some() && !unplaced && self.here(owner, name).bird.is_none() {
            self.fail(
                "at its owner",
                format!("bird {called} has a record but doesn't run on its owner, nest {owner}"),
            );
        }
    }

    /// Checks that the result of an acknowledged request still holds.
    fn check_promise(&mut self, first: Id, request: usize) {
        let ask = self.world.asks[request];
        let planned = self.config.requests[request];
        if ask.asked && ask.answer.is_none() && self.world.is_running(planned.at) {
            return self.fail("no deadlock", format!("request {request} is never answered"));
        }
        let Some((outcome, Some(op))) = ask.answer else { return };
        let known = self.nest(first).known;
        if known >> op & 1 == 0 {
            // The request was answered only after two nests had stored its registry operation, so a
            // single crash can't lose it.
            if self.config.budget.crashes < 2 && self.world.abandoned >> op & 1 == 0 {
                self.fail(
                    "promises",
                    format!("request {request} was answered, but no nest has its operation"),
                );
            }
            return;
        }
        match (planned.wish, outcome) {
            (RequestKind::Start, Outcome::Started) => {
                let birth = self.world.register.op(op).birth;
                let over = self.world.register.is_over(birth);
                // If each side of a partition started a bird with this name, one of the two birds
                // must end.
                let replaced =
                    self.world.register.each(known).any(|(_, by)| {
                        by.writes() && by.birth != birth && by.covers >> op & 1 == 1
                    });
                let lost = self.config.side != 0
                    && (replaced || self.registration(first, planned.name).is_some());
                if !over && !lost && !self.is_alive(first, planned.name, birth) {
                    self.fail(
                        "promises",
                        format!("request {request} was answered, but its bird is gone"),
                    );
                }
            }
            (RequestKind::Stop, Outcome::Stopped) => {
                let covers = self.world.register.op(op).covers;
                let stopped = self.world.register.each(covers);
                let is_back = stopped
                    .map(|(_, op)| op.birth)
                    .any(|birth| self.is_alive(first, planned.name, birth));
                // A stopped bird may legitimately reappear after a partition. The other side may
                // have resolved a conflict by writing a new record for the bird. The stop request
                // removed only the old record.
                let register = &self.world.register;
                let rewritten = register
                    .each(register.records(known, planned.name))
                    .any(|(_, op)| op.kind == OpKind::Overwrite);
                let excused = rewritten && self.config.has_placement() && !self.is_whole();
                if is_back && !excused {
                    self.fail(
                        "promises",
                        format!("request {request} was answered, but the stopped bird is back"),
                    );
                }
            }
            _ => {}
        }
    }

    /// Checks that no bird has lost a state update, except for stopped birds and the updates in
    /// `excused`.
    fn check_memories(&mut self, first: Id) {
        if !self.config.migrates {
            return;
        }
        let told = self.config.budget.told - self.world.budget.told;
        let lives: u8 =
            self.running().map(|id| self.lives_memory(id)).fold(0, |all, memory| all | memory);
        for thing in 0..told {
            let birth = self.world.told[usize::from(thing)];
            let name = usize::from(self.world.register.op(birth).name);
            let over =
                self.world.register.is_over(birth) || self.registration(first, name).is_none();
            let excused = self.world.excused >> thing & 1 == 1;
            // The winner of a conflict inherits the loser's state. So once the winner has ended,
            // that state may be lost too.
            let register = &self.world.register;
            let winner_over = self.config.has_placement()
                && register.each(self.nest(first).known).any(|(_, op)| {
                    op.kind == OpKind::Overwrite
                        && op.covers >> birth & 1 == 1
                        && register.is_over(op.birth)
                });
            if !over && !excused && !winner_over && lives >> thing & 1 == 0 {
                self.fail("states", format!("bird {} has lost a part of its state", letter(name)));
            }
        }
    }

    /// Returns the updates contained in this nest's bird states, one bit each. Covers the states of
    /// running birds, and the states stored for birds that no nest can run.
    fn lives_memory(&self, id: Id) -> u8 {
        let names = &self.nest(id).names;
        let running = names.iter().filter_map(|here| here.bird).map(|bird| bird.memory);
        let kept = names.iter().filter_map(|here| here.snap.clone());
        let kept = kept.flat_map(|snap| snap.carried.into_all()).map(|state| state.memory);
        running.chain(kept).fold(0, |all, memory| all | memory)
    }
}

fn owned(step: &Step<'_>, me: Id) -> u8 {
    (0..step.config.names)
        .filter(|&name| step.owns(me, name))
        .fold(0, |names, name| names | 1 << name)
}
