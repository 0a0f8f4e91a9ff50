//! A model of rounds, in which transactions share their holds and one commit.
//!
//! To the store, a round is one transaction. So this model takes from [`transactions`](crate::transactions) that a
//! group lands whole or not at all, and that a bird's fence stops it.
//!
//! - `scenes`: the transactions of a run, and the faults that may occur.
//! - `traps`: mistakes that can be planted, each with a scene that shows it.
//! - `world`: the data of a state.
//! - `usher` (the round scheduler), `member`, `bird`, `faults`: the steps of each party.
//! - `check`: the properties, and the serial history with which a run is compared.

mod bird;
mod check;
mod faults;
mod member;
mod scenes;
mod traps;
mod usher;
mod world;

use crate::space::{Broken, Found, Next, Space, explore};
use crate::step::Violation;
use world::{BIRDS, Queue, World};

pub use check::Property;
pub use scenes::{Scene, large, small};
pub use traps::Trap;

/// The protocol in one scene.
#[derive(Clone, Debug)]
pub struct Model {
    /// What may happen in a run.
    pub scene: Scene,
    /// The planted mistake.
    pub trap: Option<Trap>,
}

/// One step of a run.
#[derive(Clone, Copy, Debug)]
pub struct Action(Party);

#[derive(Clone, Copy, Debug)]
enum Party {
    Usher(Queue, usher::Act),
    Member(usize, member::Act),
    Bird(usize, bird::Act),
    Fault(faults::Fault),
}

struct Step<'m> {
    scene: &'m Scene,
    trap: Option<Trap>,
    world: World,
    violation: Option<Violation>,
}

impl Step<'_> {
    fn planted(&self, trap: Trap) -> bool {
        self.trap == Some(trap)
    }
}

impl Model {
    /// Searches all states. Stops at the first violation, or when there are more than `most` states.
    pub fn explore(&self, most: usize) -> Found<Action> {
        explore(self, World::first(&self.scene), most)
    }

    /// Describes a violation, with the steps that lead to it and the rows after each.
    pub fn tell(&self, broken: &Broken<Action>) -> String {
        let Violation { invariant, what } = &broken.violation;
        let mut text = format!("{}: \"{invariant}\" is violated: {what}\n", self.scene.called);
        let mut world = World::first(&self.scene);
        for &action in &broken.way {
            world = self.after(&world, action).0;
            let rows = world.birds.map(|bird| bird.row);
            text += &format!("  {:<64} rows: {rows:?}\n", format!("{:?}", action.0));
        }
        text
    }

    fn step(&self, world: World) -> Step<'_> {
        Step { scene: &self.scene, trap: self.trap, world, violation: None }
    }
}

impl Space for Model {
    type World = World;
    type Action = Action;

    fn after(&self, world: &World, action: Action) -> (World, Option<Violation>) {
        let mut step = self.step(world.clone());
        match action.0 {
            Party::Usher(queue, act) => step.usher_acts(queue, act),
            Party::Member(who, act) => step.member_acts(who, act),
            Party::Bird(bird, act) => step.bird_acts(bird, act),
            Party::Fault(fault) => step.suffer(fault),
        }
        step.check();
        (step.world, step.violation)
    }

    fn next(&self, world: World) -> (World, Next<Action>, Option<Violation>) {
        let mut step = self.step(world);
        let mut next = Next::default();
        step.world.rounds.keys().for_each(|&queue| step.offer_usher(queue, &mut next));
        step.scene.all().each().for_each(|who| step.offer_member(who, &mut next));
        (0..BIRDS).for_each(|bird| step.offer_bird(bird, &mut next));
        step.offer_faults(&mut next);
        if next.due.is_empty() {
            step.check_rest();
        }
        (step.world, next, step.violation)
    }
}
