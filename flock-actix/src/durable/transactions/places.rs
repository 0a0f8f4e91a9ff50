//! The birds of one round, and whose turn it is at each.
//!
//! A member may call a bird only after each earlier member that uses it has ended. A member that finds a bird uses it
//! from then on, unless a later one has called it. So all birds see the members in one order, and a member waits only
//! for earlier ones.

use std::sync::Arc;

use tokio::sync::{Notify, Semaphore};

use crate::durable::transactions::hold::Hold;
use crate::durable::transactions::limits::MAX_BIRDS_WITH_FOUND;
use crate::durable::transactions::members::{Fates, Members};
use crate::durable::transactions::plan::{Named, Plan};
use crate::durable::transactions::wire::Address;
use crate::error::CallError;
use crate::runtime::bugs::{Bug, planted};

#[derive(Default)]
pub(super) struct Places(Vec<Place>);

struct Place {
    bird: Named,
    grip: Grip,
    used: Use,
    accesses: Vec<Arc<Access>>,
}

enum Grip {
    Unasked,
    Asked,
    Held(Hold),
    Missed,
}

/// What the members have to do with one bird.
#[derive(Clone, Copy, Default)]
pub(super) struct Use {
    /// Those that have named or found it.
    pub(super) users: Members,
    called_by: Members,
    /// Those that have read the store while they held it.
    guards_query_of: Members,
    pub(super) keeps_key_of: Members,
}

/// One member's way to one bird.
pub(super) struct Access {
    pub(super) member: usize,
    place: usize,
    is_found: bool,
    /// Has one permit. That keeps the order of calls which wait side by side.
    pub(super) door: Semaphore,
    /// Wakes the call that has the permit.
    pub(super) changed: Notify,
}

/// What a call must do next.
pub(super) enum Next {
    /// Ask for the bird, on behalf of all members.
    Take,
    Wait,
    Send(Address),
    Miss,
}

impl Use {
    /// Whether an answer rests on this bird, or is stored with it.
    pub(super) const fn is_needed(self, Fates { returned, .. }: Fates) -> bool {
        !self.called_by.among(returned).is_empty()
            || !self.guards_query_of.among(returned).is_empty()
            || !self.keeps_key_of.among(returned).is_empty()
    }
}

impl Places {
    pub(super) fn new(plans: &[Arc<Plan>], holds: Vec<Hold>) -> Self {
        let held = holds.into_iter().map(|it| Place::new(it.bird.clone(), Grip::Held(it)));
        let mut places = Self(held.collect());
        for (member, plan) in plans.iter().enumerate() {
            for bird in &plan.birds {
                let place = places.position(bird).expect("a round holds all birds of its members");
                let used = &mut places.0[place].used;
                used.users.add(member);
                if plan.key_at(bird.name()).is_some() {
                    used.keeps_key_of.add(member);
                }
            }
        }
        places
    }

    pub(super) const fn len(&self) -> usize {
        self.0.len()
    }

    /// `None` if the member comes too late for this bird, or the round is full.
    pub(super) fn access(&mut self, member: usize, bird: &Named) -> Option<Arc<Access>> {
        let place = self.position(bird).or_else(|| self.add(bird))?;
        let Place { used, accesses, .. } = &mut self.0[place];
        if let Some(access) = accesses.iter().find(|it| it.member == member) {
            return Some(access.clone());
        }
        let is_found = !used.users.has(member);
        if is_found && used.called_by.each().any(|it| it > member) {
            return None;
        }
        used.users.add(member);
        let door = Semaphore::new(1);
        accesses.push(Arc::new(Access { member, place, is_found, door, changed: Notify::new() }));
        accesses.last().cloned()
    }

    /// After `Send`, the bird counts as called.
    pub(super) fn next(
        &mut self,
        access: &Access,
        plan: &Plan,
        bird: &Named,
        running: Members,
    ) -> Result<Next, CallError> {
        let Place { grip, used, .. } = &mut self.0[access.place];
        let has_turn = used.users.among(running).first() == Some(access.member)
            || planted(if access.is_found { Bug::HastyFinders } else { Bug::UnorderedMembers });
        match grip {
            Grip::Unasked => {
                *grip = Grip::Asked;
                Ok(Next::Take)
            }
            Grip::Missed => Ok(Next::Miss),
            Grip::Held(hold) if hold.bird.species != bird.species => {
                Err(CallError::WrongSpecies { actual: None })
            }
            Grip::Held(hold) if hold.is_too_new_for(plan) => Err(CallError::NoSuchBird),
            Grip::Held(hold) if has_turn => {
                used.called_by.add(access.member);
                Ok(Next::Send(hold.address))
            }
            Grip::Asked | Grip::Held(_) => Ok(Next::Wait),
        }
    }

    pub(super) fn rely_on_all(&mut self, member: usize) {
        for Place { used, .. } in self.0.iter_mut().filter(|place| place.used.users.has(member)) {
            used.guards_query_of.add(member);
        }
    }

    /// Returns those to wake. If the round has ended meanwhile, this frees the bird.
    pub(super) fn on_taken(&mut self, access: &Access, hold: Option<Hold>) -> Vec<Arc<Access>> {
        let Some(place) = self.0.get_mut(access.place) else { return Vec::new() };
        place.grip = hold.map_or(Grip::Missed, Grip::Held);
        place.accesses.clone()
    }

    /// The next member in line at each bird that this ended member has used.
    pub(super) fn successors(&self, member: usize, running: Members) -> Vec<Arc<Access>> {
        let successor = |place: &Place| {
            let first = place.used.users.among(running).first()?;
            place.accesses.iter().find(|it| it.member == first).cloned()
        };
        self.0.iter().filter(|it| it.used.users.has(member)).filter_map(successor).collect()
    }

    pub(super) fn into_holds(self) -> impl Iterator<Item = (Hold, Use)> {
        self.0.into_iter().filter_map(|place| match place.grip {
            Grip::Held(hold) => Some((hold, place.used)),
            _ => None,
        })
    }

    fn position(&self, bird: &Named) -> Option<usize> {
        self.0.iter().position(|it| it.bird.hash() == bird.hash() && it.bird.name() == bird.name())
    }

    fn add(&mut self, bird: &Named) -> Option<usize> {
        let place = Some(self.len()).filter(|it| *it < MAX_BIRDS_WITH_FOUND)?;
        self.0.push(Place::new(bird.clone(), Grip::Unasked));
        Some(place)
    }
}

impl Place {
    fn new(bird: Named, grip: Grip) -> Self {
        Self { bird, grip, used: Use::default(), accesses: Vec::new() }
    }
}
