//! Moves and merges the states of birds. An instance that moves continues from its snapshot. The
//! states of other instances, such as the loser of a conflict, are merged into the running
//! instance. Each state is merged only once.

use crate::rules::Rule;
use crate::state::{Bird, Carried, Handover, Id, InstancePhase, Lives, Name, Snapshot};
use crate::step::Step;

/// The states from which a new instance starts.
#[derive(Debug, Default)]
pub(crate) struct Before {
    pub(crate) carried: Carried,
    /// The fencing token of the bird's previous instance.
    pub(crate) fence: Option<u8>,
}

impl Before {
    /// Builds the initial states from `snap`, the data of an unfinished hand-over. `birth`
    /// identifies the bird that is about to hatch. If `snap` comes from the same bird, the new
    /// instance continues from the saved state. Otherwise, the new instance starts empty, and the
    /// saved state is merged into it.
    pub(crate) fn kept(snap: Handover, birth: u8) -> Self {
        let carried = if snap.life.birth == birth {
            snap.carried
        } else {
            Carried { snapshot: None, others: snap.carried.into_all().collect() }
        };
        Self { carried, fence: (snap.life.birth == birth).then_some(snap.life.fence) }
    }
}

const fn has(past: Lives, snapshot: &Snapshot) -> bool {
    past & snapshot.life != 0
}

impl Step<'_> {
    pub(crate) fn tell_bird(&mut self, me: Id, name: Name) {
        self.world.budget.told -= 1;
        let thing = self.config.budget.told - self.world.budget.told - 1;
        if let Some(bird) = &mut self.here_mut(me, name).bird {
            bird.memory |= 1 << thing;
            let birth = bird.life.birth;
            self.world.told[usize::from(thing)] = birth;
        }
    }

    /// The states that an instance takes along when it moves.
    pub(crate) fn carried_by(&mut self, me: Id, name: Name, bird: Bird) -> Carried {
        if !self.config.migrates || !self.follows(Rule::CarryStates) {
            return Carried::default();
        }
        let (life, past, memory) = (self.life_at(me, bird.life.fence), bird.past, bird.memory);
        let others = std::mem::take(&mut self.here_mut(me, name).leftovers);
        Carried { snapshot: Some(Snapshot { life, past, memory }), others }
    }

    /// Returns the state of `bird`, an instance that lost a conflict, so that the winner can merge
    /// it. If this nest owns the name, it also merges the state right away.
    pub(crate) fn left_by(&mut self, me: Id, name: Name, bird: Bird) -> Option<Snapshot> {
        let winner = self.registration(me, name)?;
        if self.config.has_placement() && winner == bird.life.birth {
            // This instance lost a conflict, but the winner has already ended. The real
            // implementation drops the loser's state in this case, so the loss isn't a violation.
            self.world.excused |= bird.memory;
        }
        if bird.ends_here || winner == bird.life.birth || !self.follows(Rule::LeaveStates) {
            return None;
        }
        let carried = self.carried_by(me, name, bird);
        if self.owns(me, name) {
            carried.clone().into_all().for_each(|state| self.merge(me, name, state));
        }
        carried.into_all().reduce(|all, part| Snapshot {
            past: all.past | part.past | part.life,
            memory: all.memory | part.memory,
            ..all
        })
    }

    /// Merges the states from which a new instance starts. Returns two bit sets: the instances
    /// whose states were merged, and the updates in the merged state.
    pub(crate) fn inherit(&mut self, me: Id, name: Name, before: Before) -> (Lives, u8) {
        let Carried { snapshot, mut others } = before.carried;
        others.append(&mut self.here_mut(me, name).leftovers);
        let (mut past, mut memory) = (0, 0);
        if let Some(Snapshot { life, past: before, memory: known }) = snapshot {
            (past, memory) = (before | life, known);
        }
        for other in others {
            if has(past, &other) {
                self.check_merged_once(name, &other);
            }
            if !has(past, &other) || !self.follows(Rule::MergeOnce) {
                past |= other.past | other.life;
                memory |= other.memory;
            }
        }
        (past, memory)
    }

    /// Merges a state into the instance that runs here. If no instance runs here, the state is kept
    /// for the next one.
    pub(crate) fn merge(&mut self, me: Id, name: Name, state: Snapshot) {
        if !self.follows(Rule::MergeStates) {
            return;
        }
        let running = |bird: &Bird| bird.phase == InstancePhase::Running;
        let Some(bird) = self.here(me, name).bird.filter(running) else {
            let leftovers = &mut self.here_mut(me, name).leftovers;
            let at = leftovers.partition_point(|other| other.life < state.life);
            return leftovers.insert(at, state);
        };
        let own = self.life_at(me, bird.life.fence) == state.life;
        if own || has(bird.past, &state) {
            self.check_merged_once(name, &state);
            if self.follows(Rule::MergeOnce) {
                return;
            }
        }
        if let Some(bird) = &mut self.here_mut(me, name).bird {
            bird.past |= state.past | state.life;
            bird.memory |= state.memory;
        }
    }

    /// Called for a state that has already been merged. With `Rule::MergeOnce`, the caller skips
    /// the state. Without that rule, the state is merged twice, so this function records a
    /// violation.
    fn check_merged_once(&mut self, name: Name, state: &Snapshot) {
        if !self.follows(Rule::MergeOnce) {
            self.fail(
                "states",
                format!("bird {name} merges the state of one instance twice ({:x})", state.life),
            );
        }
    }

    /// Returns the updates in all bird states on this nest, one bit each. Includes running and
    /// stopped instances, incoming hand-overs, and states that wait to be merged.
    pub(crate) fn memory_at(&self, me: Id) -> u8 {
        self.memory_of(me, |_| true)
    }

    /// Like [`Self::memory_at`], but filters the stopped instances with the predicate `which`.
    pub(crate) fn memory_of(&self, me: Id, which: impl Fn(&Handover) -> bool) -> u8 {
        let carried = |carried: &Carried| {
            carried.clone().into_all().fold(0, |memory, state| memory | state.memory)
        };
        self.nest(me).names.iter().fold(0, |memory, here| {
            let bird = here.bird.map_or(0, |bird| bird.memory);
            let snap = here
                .snap
                .as_ref()
                .filter(|snap| which(snap))
                .map_or(0, |snap| carried(&snap.carried));
            let offers =
                here.offers.iter().fold(0, |memory, offer| memory | carried(&offer.carried));
            let left = here.leftovers.iter().fold(0, |memory, state| memory | state.memory);
            let lost = here.lost.and_then(|lost| lost.left).map_or(0, |left| left.memory);
            memory | bird | snap | offers | left | lost
        })
    }
}
