//! The members of one round, and their order at each bird.
//!
//! A member may call a bird only after each earlier member that names it has ended. So all birds see the members in
//! one order, and a member waits only for earlier ones.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use tokio::sync::{Notify, Semaphore};

use crate::durable::transactions::hold::{self, Hold};
use crate::durable::transactions::limits::RUN_WITHIN;
use crate::durable::transactions::members::{Fates, Members};
use crate::durable::transactions::plan::Plan;
use crate::durable::transactions::wire::{Address, KeyedAnswer, MethodAnswer, MethodCall, Step};
use crate::error::CallError;
use crate::runtime::bugs::{Bug, planted};
use crate::runtime::lock;

pub(super) struct Roster {
    members: Vec<Member>,
    state: Mutex<State>,
    all_ended: Notify,
}

/// The result of the user's closure.
pub(super) struct Returned {
    pub(super) answer: Bytes,
    pub(super) is_err: bool,
}

struct Member {
    plan: Arc<Plan>,
    /// One for each of the plan's birds.
    accesses: Vec<Access>,
}

struct Access {
    /// The bird's place among the holds of the round.
    bird: usize,
    address: Address,
    /// Gets one permit when it is the member's turn. That keeps the order of calls which wait side by side.
    turn: Semaphore,
}

#[derive(Default)]
struct State {
    /// One for each hold.
    uses: Vec<Use>,
    /// One for each member.
    answers: Vec<Bytes>,
    running: Members,
    fates: Fates,
    /// Those that have held up or spoilt the round.
    culprits: Members,
    /// Those that have lost their seats before their closures could return.
    unseated: Members,
    bytes_in_store: Option<usize>,
}

/// What the members have to do with one bird.
#[derive(Clone, Copy, Default)]
pub(super) struct Use {
    named_by: Members,
    called_by: Members,
    keeps_key_of: Members,
}

impl Use {
    /// Whether an answer rests on this bird, or is stored with it.
    pub(super) const fn is_needed(self, Fates { returned, .. }: Fates) -> bool {
        !self.called_by.among(returned).is_empty() || !self.keeps_key_of.among(returned).is_empty()
    }
}

impl Roster {
    pub(super) fn new(plans: Vec<Arc<Plan>>, holds: &[Hold]) -> Self {
        let mut state = State {
            uses: vec![Use::default(); holds.len()],
            answers: vec![Bytes::new(); plans.len()],
            ..State::default()
        };
        let numbered = plans.into_iter().enumerate();
        let members = numbered.map(|(number, plan)| state.enrol(number, plan, holds)).collect();
        Self { members, state: Mutex::new(state), all_ended: Notify::new() }
    }

    pub(super) const fn is_shared(&self) -> bool {
        self.members.len() > 1
    }

    pub(super) fn plan(&self, member: usize) -> &Arc<Plan> {
        &self.members[member].plan
    }

    /// Calls the bird at this place in the member's plan, once it is the member's turn there.
    pub(super) async fn call(
        &self,
        member: usize,
        place: usize,
        call: MethodCall,
    ) -> Result<MethodAnswer, CallError> {
        let Member { plan, accesses } = &self.members[member];
        let Access { bird, address, turn } = &accesses[place];
        let permit = match turn.try_acquire() {
            Ok(permit) => permit,
            Err(_) => turn.acquire().await.or(Err(CallError::Interrupted))?,
        };
        let fates = lock(&self.state).begin_call(member, *bird)?;
        let step = match self.is_shared() {
            true => Step::MemberCall { member, fates, call },
            false => Step::Call(call),
        };
        let answer = hold::send(&plan.plane, *address, &step, RUN_WITHIN);
        drop(permit);
        answer.await.inspect_err(|_| lock(&self.state).unseated.add(member))
    }

    /// Passes the member's birds on. Without a result, its calls are undone. Does nothing if it has ended before.
    pub(super) fn end(&self, member: usize, returned: Option<&Returned>) {
        let mut state = lock(&self.state);
        if !state.running.has(member) {
            return;
        }
        state.running.remove(member);
        if let Some(Returned { answer, is_err }) = returned {
            state.fates.note(member, *is_err);
            state.answers[member] = answer.clone();
        }
        let next_turns = Vec::from_iter(self.members[member].accesses.iter().filter_map(|own| {
            let first = state.uses[own.bird].named_by.among(state.running).first();
            let next = &self.members[first.filter(|it| *it > member)?];
            next.accesses.iter().find(|it| it.bird == own.bird)
        }));
        let is_last = state.running.is_empty();
        drop(state);
        next_turns.into_iter().for_each(|it| it.turn.add_permits(1));
        if is_last {
            self.all_ended.notify_one();
        }
    }

    pub(super) async fn all_ended(&self) {
        self.all_ended.notified().await;
    }

    /// The member that waits for no other.
    pub(super) fn first_running(&self) -> Option<usize> {
        lock(&self.state).running.first()
    }

    /// Ends the members that still run, and returns them.
    pub(super) fn evict_the_rest(&self) -> Members {
        let mut state = lock(&self.state);
        let rest = std::mem::take(&mut state.running);
        rest.each().for_each(|member| state.unseated.add(member));
        rest
    }

    pub(super) fn unseated(&self) -> Members {
        lock(&self.state).unseated
    }

    pub(super) fn blame(&self, member: usize) {
        let mut state = lock(&self.state);
        state.culprits.add(member);
        if state.running.has(member) {
            state.unseated.add(member);
        }
    }

    /// The trouble of a bird that several members share is no single member's fault.
    pub(super) fn blame_sole_user(&self, bird: Use) {
        if let Some(member) = bird.named_by.first().filter(|_| bird.named_by.len() == 1) {
            self.blame(member);
        }
    }

    pub(super) fn is_to_blame(&self, member: usize) -> bool {
        lock(&self.state).culprits.has(member)
    }

    pub(super) fn fates(&self) -> Fates {
        lock(&self.state).fates
    }

    /// One for each hold. Call this once, when all members have ended.
    pub(super) fn take_uses(&self) -> Vec<Use> {
        std::mem::take(&mut lock(&self.state).uses)
    }

    pub(super) fn receipts(&self, bird: Use) -> Vec<KeyedAnswer> {
        let state = lock(&self.state);
        let receipt = |member: usize| {
            let key = self.plan(member).key.as_ref()?;
            let answer = state.answers[member].clone();
            Some(KeyedAnswer { key: key.bytes.clone(), digest: key.digest, answer })
        };
        bird.keeps_key_of.among(state.fates.returned).each().filter_map(receipt).collect()
    }

    /// The size of the round's writes, if they have landed or may still do so.
    pub(super) fn bytes_in_store(&self) -> Option<usize> {
        lock(&self.state).bytes_in_store
    }

    pub(super) fn set_bytes_in_store(&self, bytes: Option<usize>) {
        lock(&self.state).bytes_in_store = bytes;
    }
}

impl State {
    fn enrol(&mut self, member: usize, plan: Arc<Plan>, holds: &[Hold]) -> Member {
        self.running.add(member);
        let accesses = Vec::from_iter(plan.birds.iter().map(|named| {
            let bird = holds.iter().position(|it| it.bird == *named);
            let bird = bird.expect("a round holds all birds of its members");
            let Use { named_by, keeps_key_of, .. } = &mut self.uses[bird];
            let is_first = named_by.is_empty() || planted(Bug::UnorderedMembers);
            let turn = Semaphore::new(is_first.into());
            named_by.add(member);
            if plan.key_at(named.name()).is_some() {
                keeps_key_of.add(member);
            }
            Access { bird, address: holds[bird].address, turn }
        }));
        Member { plan, accesses }
    }

    fn begin_call(&mut self, member: usize, bird: usize) -> Result<Fates, CallError> {
        if !self.running.has(member) {
            return Err(CallError::Interrupted);
        }
        self.uses[bird].called_by.add(member);
        Ok(self.fates)
    }
}
