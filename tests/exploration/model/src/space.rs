//! Visits all states of a model.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasherDefault, Hash};

use crate::actions::Action;
use crate::mix::Mix;
use crate::step::Violation;

/// The states of a model, and the steps between them.
pub(crate) trait Space {
    type World: Hash;
    type Action: Copy;

    /// Executes a step. Returns the new state, and the violation if there is one.
    fn after(&self, world: &Self::World, action: Self::Action) -> (Self::World, Option<Violation>);

    /// Returns the possible steps. In a quiescent state, also checks that nothing is left undone.
    fn next(&self, world: Self::World) -> (Self::World, Next<Self::Action>, Option<Violation>);

    /// Whether a cycle through a state with these due steps is no livelock.
    fn may_cycle(&self, _due: &[Self::Action]) -> bool {
        false
    }
}

/// The steps that are possible in a state.
#[derive(Debug)]
pub(crate) struct Next<A> {
    /// Steps that happen sooner or later.
    pub(crate) due: Vec<A>,
    /// Steps that may never happen.
    pub(crate) chance: Vec<A>,
}

impl<A> Default for Next<A> {
    fn default() -> Self {
        Self { due: Vec::new(), chance: Vec::new() }
    }
}

/// A violation and the steps that led to it. A search of all states finds the shortest path.
#[derive(Clone, Debug)]
pub struct Broken<A = Action> {
    /// The violated invariant.
    pub violation: Violation,
    /// The steps from the initial state, in order.
    pub way: Vec<A>,
}

/// The result of searching all states.
#[derive(Clone, Debug)]
pub struct Found<A = Action> {
    /// Number of different states.
    pub states: usize,
    /// Number of steps from the initial state to the state that is farthest from it.
    pub depth: usize,
    /// Number of quiescent states, in which nothing more happens without a new fault, request or
    /// other optional event.
    pub at_rest: usize,
    /// Whether all states were searched.
    pub complete: bool,
    /// The first violation.
    pub broken: Option<Broken<A>>,
}

/// Searches breadth-first. Stops at the first violation, or when there are more than `most` states.
pub(crate) fn explore<S: Space>(space: &S, first: S::World, most: usize) -> Found<S::Action> {
    let mut search = Search { seen: HashMap::default(), ways: Vec::new(), edges: Vec::new() };
    search.add(None, Mix::of(&first));
    let mut found = Found { states: 0, depth: 0, at_rest: 0, complete: false, broken: None };
    let mut open = VecDeque::from([(first, 0_u32, 0_usize)]);
    while let Some((world, at, depth)) = open.pop_front() {
        found.depth = depth;
        let (world, next, violation) = space.next(world);
        found.at_rest += usize::from(next.due.is_empty());
        if let Some(violation) = violation {
            return search.broken(found, violation, at, None);
        }
        let transient = space.may_cycle(&next.due);
        let due = next.due.iter().map(|action| (*action, true));
        for (action, due) in due.chain(next.chance.iter().map(|action| (*action, false))) {
            let (after, violation) = space.after(&world, action);
            if let Some(violation) = violation {
                return search.broken(found, violation, at, Some(action));
            }
            let (to, new) = search.add(Some((at, action)), Mix::of(&after));
            if due && !transient {
                search.edges.push((at, to));
            }
            if new {
                open.push_back((after, to, depth + 1));
            }
        }
        if search.ways.len() >= most {
            found.states = search.ways.len();
            return found;
        }
    }
    if let Some(at) = search.find_cycle() {
        let what = "due steps lead back to the same state forever".to_owned();
        return search.broken(found, Violation { invariant: "no livelock", what }, at, None);
    }
    found.states = search.ways.len();
    found.complete = true;
    found
}

/// The states found so far.
struct Search<A> {
    /// Hash of a state → its number.
    seen: HashMap<u64, u32, BuildHasherDefault<Mix>>,
    /// For each state, by number: the state from which it was first reached, and the step.
    ways: Vec<Option<(u32, A)>>,
    /// The state transitions in which to search for livelocks, as pairs of state numbers. Optional
    /// steps, such as crashes, are left out.
    edges: Vec<(u32, u32)>,
}

impl<A: Copy> Search<A> {
    /// Adds a state. Returns its number, and whether it is new.
    fn add(&mut self, way: Option<(u32, A)>, fingerprint: u64) -> (u32, bool) {
        let next = self.ways.len() as u32;
        match self.seen.entry(fingerprint) {
            Entry::Occupied(seen) => (*seen.get(), false),
            Entry::Vacant(vacant) => {
                vacant.insert(next);
                self.ways.push(way);
                (next, true)
            }
        }
    }

    fn broken(
        &self,
        mut found: Found<A>,
        violation: Violation,
        mut at: u32,
        last: Option<A>,
    ) -> Found<A> {
        let mut way: Vec<A> = last.into_iter().collect();
        while let Some((from, action)) = self.ways[at as usize] {
            way.push(action);
            at = from;
        }
        way.reverse();
        found.states = self.ways.len();
        found.broken = Some(Broken { violation, way });
        found
    }

    /// Uses a topological sort to find a cycle in `edges`. Such a cycle is a livelock. Returns a
    /// state on the cycle, or one that can be reached from it.
    fn find_cycle(&self) -> Option<u32> {
        let states = self.ways.len();
        let mut to_here = vec![0_u32; states];
        let mut starts = vec![0_u32; states + 1];
        for &(from, to) in &self.edges {
            to_here[to as usize] += 1;
            starts[from as usize + 1] += 1;
        }
        for at in 0..states {
            starts[at + 1] += starts[at];
        }
        let mut targets = vec![0_u32; self.edges.len()];
        let mut next = starts.clone();
        for &(from, to) in &self.edges {
            targets[next[from as usize] as usize] = to;
            next[from as usize] += 1;
        }
        let mut free: Vec<u32> =
            (0..states as u32).filter(|&at| to_here[at as usize] == 0).collect();
        while let Some(at) = free.pop() {
            let range = starts[at as usize] as usize..starts[at as usize + 1] as usize;
            for &to in &targets[range] {
                to_here[to as usize] -= 1;
                if to_here[to as usize] == 0 {
                    free.push(to);
                }
            }
        }
        to_here.iter().position(|&left| left > 0).map(|at| at as u32)
    }
}
