//! Searches for a violation: in all states, or along random runs.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::hash::BuildHasherDefault;
use std::rc::Rc;

use crate::actions::{Action, Next};
use crate::config::Config;
use crate::mix::Mix;
use crate::register::{Op, OpKind, Register};
use crate::rules::Rules;
use crate::state::{
    Bird, Card, Cut, Instance, InstancePhase, Kept, NESTS, Nest, Seal, Set, View, World,
};
use crate::step::{Step, Violation};

/// The protocol in one configuration, with all rules or with some switched off.
#[derive(Clone, Debug)]
pub struct Model {
    /// What may happen in a run.
    pub config: Config,
    /// The rules that the nests of the model follow.
    pub rules: Rules,
}

/// A violation and the steps that led to it. [`Model::explore`] finds the shortest path.
#[derive(Clone, Debug)]
pub struct Broken {
    /// The violated invariant.
    pub violation: Violation,
    /// The steps from the initial state, in order.
    pub way: Vec<Action>,
}

/// The result of searching all states.
#[derive(Clone, Debug, Default)]
pub struct Found {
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
    pub broken: Option<Broken>,
}

/// The result of following random runs.
#[derive(Clone, Debug, Default)]
pub struct Walked {
    /// Number of runs.
    pub ways: u64,
    /// Total number of steps.
    pub steps: u64,
    /// How often the runs reached a quiescent state.
    pub at_rest: u64,
    /// The first violation.
    pub broken: Option<Broken>,
}

impl Model {
    /// A model with all rules.
    pub const fn new(config: Config) -> Self {
        Self { config, rules: Rules::all() }
    }

    /// The initial state: all nests agree on the members, and the flock is quiescent.
    pub(crate) fn first(&self) -> World {
        let config = &self.config;
        let up = (0..NESTS).filter(|id| config.up >> id & 1 == 1);
        let view = up.clone().fold(View::default(), |view, id| view.with(id, Card::Up));
        let mut register = Register::default();
        let mut nest = Nest { view, entered: 1, ..Nest::default() };
        for id in up.clone() {
            nest.cards[id] = Card::Up;
            nest.alive.insert(id);
        }
        for name in (0..config.names).filter(|name| config.birds >> name & 1 == 1) {
            let (birth, origin) =
                (register.len() as u8, view.ring_owner(name).unwrap_or_default() as u8);
            register.push(Op {
                kind: OpKind::Start,
                name: name as u8,
                origin,
                birth,
                covers: 0,
                request: None,
            });
            nest.known |= 1 << birth;
        }
        let seal = Seal {
            view,
            entered: 1,
            wanted: false,
            known: 0,
            missing: Set::default(),
            listing: Default::default(),
        };
        let mut fence = 0;
        let nests = std::array::from_fn(|id| {
            if !view.has(id) {
                return Rc::default();
            }
            let mut nest = nest.clone();
            for other in view.others(id).iter() {
                nest.seals[other] = Some(Kept { seal, readied: false, knew: 0 });
            }
            for (birth, op) in register.each(nest.known) {
                let name = usize::from(op.name);
                if view.first(name, config.eligible(name, None)) == Some(id) {
                    fence += 1;
                    let life = Instance { birth, fence };
                    let bird = Bird {
                        life,
                        phase: InstancePhase::Running,
                        past: 0,
                        memory: 0,
                        ends_here: false,
                    };
                    nest.names[name].bird = Some(bird);
                }
            }
            Rc::new(nest.into())
        });
        World {
            nests,
            register: Rc::new(register),
            frames: Vec::new(),
            broken: Default::default(),
            apart: false,
            cut: Cut::Not,
            rule: 0,
            fences: [fence; 2],
            asks: Default::default(),
            budget: config.budget,
            were_ready: Default::default(),
            excused: 0,
            abandoned: 0,
            told: Default::default(),
        }
    }

    fn step(&self, world: World) -> Step<'_> {
        Step::new(&self.config, self.rules, world)
    }

    /// Executes a step. Returns the new state, and the violation if there is one.
    fn after(&self, world: &World, action: Action) -> (World, Option<Violation>) {
        let mut step = self.step(world.clone());
        step.take(action);
        step.check();
        (step.world, step.violation)
    }

    /// Returns the possible steps. In a quiescent state, also checks that the flock has converged.
    fn next(&self, world: World) -> (World, Next, Option<Violation>) {
        let mut step = self.step(world);
        let next = step.next();
        if next.due.is_empty() {
            step.check_rest();
        }
        (step.world, next, step.violation)
    }

    /// Searches all states breadth-first. Stops at the first violation, or when there are more than
    /// `most` states.
    pub fn explore(&self, most: usize) -> Found {
        let mut search = Search::default();
        let first = self.first();
        search.add(0, Action::Begin, Mix::of(&first));
        let mut found = Found::default();
        let mut open = VecDeque::from([(first, 0_u32, 0_usize)]);
        while let Some((world, at, depth)) = open.pop_front() {
            found.depth = depth;
            let (world, next, violation) = self.next(world);
            found.at_rest += usize::from(next.due.is_empty());
            if let Some(violation) = violation {
                return search.broken(found, violation, at, None);
            }
            // While two registries differ, one nest may keep handing over a bird that the other
            // keeps refusing. Gossip ends this cycle, so it isn't a livelock.
            let transient = self.config.profiles
                && next.due.iter().any(|action| matches!(action, Action::Gossip { .. }));
            let due = next.due.iter().map(|action| (*action, true));
            for (action, due) in due.chain(next.chance.iter().map(|action| (*action, false))) {
                let (after, violation) = self.after(&world, action);
                if let Some(violation) = violation {
                    return search.broken(found, violation, at, Some(action));
                }
                let (to, new) = search.add(at, action, Mix::of(&after));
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

    /// Follows random runs for this many steps in total. A run ends when no step is possible.
    pub fn walk(&self, seed: u64, steps: u64) -> Walked {
        /// A run picks an optional step, such as a crash, only about one time in six. Otherwise the
        /// run would spend most of its budget for optional steps at the very beginning.
        const CHANCES: u64 = 6;
        /// Maximum length of a run. A longer run counts as a livelock.
        const LONGEST: usize = 2000;
        // With `config.profiles`, each run picks a quarter of the possible actions and strongly
        // delays them, for example all deliveries on one link. Many races between owners occur only
        // if a message is dozens of steps late.
        let redraws = if self.config.profiles { 8 } else { 0 };
        let mut walked = Walked::default();
        let mut chance = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
        let mut draw = move |below: usize| {
            chance ^= chance << 13;
            chance ^= chance >> 7;
            chance ^= chance << 17;
            (chance >> 11) as usize % below.max(1)
        };
        while walked.steps < steps {
            walked.ways += 1;
            let (mut world, mut way) = (self.first(), Vec::new());
            loop {
                let (now, next, violation) = self.next(world);
                walked.at_rest += u64::from(next.due.is_empty());
                if let Some(violation) = violation {
                    walked.broken = Some(Broken { violation, way });
                    return walked;
                }
                let by_chance = next.due.is_empty() || draw(CHANCES as usize) == 0;
                let from =
                    if by_chance && !next.chance.is_empty() { &next.chance } else { &next.due };
                let Some(mut action) = from.get(draw(from.len())).copied() else { break };
                for _ in 0..redraws {
                    if !Mix::of(&(seed, walked.ways, action)).is_multiple_of(4) {
                        break;
                    }
                    action = from[draw(from.len())];
                }
                walked.steps += 1;
                way.push(action);
                if way.len() == LONGEST {
                    let what = format!("the flock isn't at rest after {LONGEST} steps");
                    walked.broken = Some(Broken {
                        violation: Violation { invariant: "no livelock", what },
                        way,
                    });
                    return walked;
                }
                let (after, violation) = self.after(&now, action);
                if let Some(violation) = violation {
                    walked.broken = Some(Broken { violation, way });
                    return walked;
                }
                world = after;
            }
        }
        walked
    }

    /// Repeats a run. Returns each step with the state after it, beginning with the initial state.
    pub(crate) fn replay<'a>(
        &'a self,
        way: &'a [Action],
    ) -> impl Iterator<Item = (Action, World)> + 'a {
        let first = self.first();
        let begin = (Action::Begin, first.clone());
        let rest = way.iter().scan(first, |world, &action| {
            *world = self.after(world, action).0;
            Some((action, world.clone()))
        });
        std::iter::once(begin).chain(rest)
    }
}

/// The states found so far.
#[derive(Default)]
struct Search {
    /// Hash of a state → its number.
    seen: HashMap<u64, u32, BuildHasherDefault<Mix>>,
    /// For each state, by number: the state from which it was first reached, and the step.
    ways: Vec<(u32, Action)>,
    /// The state transitions in which to search for livelocks, as pairs of state numbers. Optional
    /// steps, such as crashes, are left out.
    edges: Vec<(u32, u32)>,
}

impl Search {
    /// Adds a state. Returns its number, and whether it is new.
    fn add(&mut self, from: u32, action: Action, fingerprint: u64) -> (u32, bool) {
        let next = self.ways.len() as u32;
        match self.seen.entry(fingerprint) {
            Entry::Occupied(seen) => (*seen.get(), false),
            Entry::Vacant(vacant) => {
                vacant.insert(next);
                self.ways.push((from, action));
                (next, true)
            }
        }
    }

    fn broken(
        &self,
        mut found: Found,
        violation: Violation,
        mut at: u32,
        last: Option<Action>,
    ) -> Found {
        let mut way: Vec<Action> = last.into_iter().collect();
        while at != 0 {
            let (from, action) = self.ways[at as usize];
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
