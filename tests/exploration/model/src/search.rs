//! Searches for a violation of the ownership rules: in all states, or along random runs.

use std::rc::Rc;

use crate::actions::Action;
use crate::config::Config;
use crate::mix::Mix;
use crate::register::{Op, OpKind, Register};
use crate::rules::Rules;
use crate::space::{Broken, Found, Next, Space, explore};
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
            profiles: 0,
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

    /// Searches all states breadth-first. Stops at the first violation, or when there are more than
    /// `most` states.
    pub fn explore(&self, most: usize) -> Found {
        explore(self, self.first(), most)
    }

    /// Follows random runs for this many steps in total. A run ends when no step is possible.
    pub fn walk(&self, seed: u64, steps: u64) -> Walked {
        /// A run picks an optional step, such as a crash, only about one time in six. Otherwise the
        /// run would spend most of its budget for optional steps at the very beginning.
        const CHANCES: u64 = 6;
        /// Maximum length of a run. A longer run counts as a livelock.
        const LONGEST: usize = 2000;
        // With placement, each run picks a quarter of the possible actions and strongly delays
        // them, for example all deliveries on one link. Many races between owners occur only if a
        // message is dozens of steps late.
        let redraws = if self.config.has_placement() { 8 } else { 0 };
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

impl Space for Model {
    type World = World;
    type Action = Action;

    fn after(&self, world: &World, action: Action) -> (World, Option<Violation>) {
        let mut step = self.step(world.clone());
        step.take(action);
        step.check();
        (step.world, step.violation)
    }

    fn next(&self, world: World) -> (World, Next<Action>, Option<Violation>) {
        let mut step = self.step(world);
        let next = step.next();
        if next.due.is_empty() {
            step.check_rest();
        }
        (step.world, next, step.violation)
    }

    /// While two registries differ, one nest may keep handing over a bird that the other keeps
    /// refusing. Gossip ends this cycle, so it isn't a livelock.
    fn may_cycle(&self, due: &[Action]) -> bool {
        self.config.has_placement()
            && due.iter().any(|action| matches!(action, Action::Gossip { .. }))
    }
}
