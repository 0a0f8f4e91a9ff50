//! The members of one round: their calls, and how each has ended.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use tokio::sync::Notify;

use crate::base::error::CallError;
use crate::base::runtime::bugs::{Bug, planted};
use crate::base::runtime::lock;
use crate::durable::transactions::attempt_error::AttemptError;
use crate::durable::transactions::hold::{self, Hold, RunToCompletion};
use crate::durable::transactions::lease_timer::Leases;
use crate::durable::transactions::limits::RUN_WITHIN;
use crate::durable::transactions::members::{MemberOutcomes, Members};
use crate::durable::transactions::plan::{BirdTarget, Plan};
use crate::durable::transactions::round_birds::{BirdUsage, MemberAccess, Next, RoundBirds};
use crate::durable::transactions::wire::{KeyedAnswer, MethodAnswer, MethodCall, Step};

pub(super) struct RoundState {
    /// One for each member.
    plans: Vec<Arc<Plan>>,
    pub(super) leases: Leases,
    state: Mutex<State>,
    all_ended: Notify,
}

/// The result of the user's closure.
pub(super) struct Returned {
    pub(super) answer: Bytes,
    pub(super) is_err: bool,
}

#[derive(Default)]
struct State {
    /// Empty once the round is closed. No member runs then.
    birds: RoundBirds,
    /// One for each member.
    answers: Vec<Bytes>,
    running: Members,
    outcomes: MemberOutcomes,
    /// Those that have held up the round, or have made it fail.
    failed_members: Members,
    /// Those that were removed from the round before their closures could return.
    evicted: Members,
    bytes_in_store: Option<usize>,
}

impl RoundState {
    pub(super) fn new(plans: Vec<Arc<Plan>>, holds: Vec<Hold>) -> Self {
        let leases = Leases::of(&holds);
        let mut state = State {
            birds: RoundBirds::new(&plans, holds),
            answers: vec![Bytes::new(); plans.len()],
            ..State::default()
        };
        (0..plans.len()).for_each(|member| state.running.add(member));
        Self { plans, leases, state: Mutex::new(state), all_ended: Notify::new() }
    }

    pub(super) const fn is_shared(&self) -> bool {
        self.plans.len() > 1
    }

    pub(super) fn plan(&self, member: usize) -> &Arc<Plan> {
        &self.plans[member]
    }

    /// Calls the bird once it is the member's turn there. If the round doesn't hold it yet, `take` tries to
    /// acquire it.
    pub(super) async fn call<F>(
        self: &Arc<Self>,
        member: usize,
        bird: &BirdTarget,
        call: MethodCall,
        take: impl Fn() -> F,
    ) -> Result<MethodAnswer, AttemptError>
    where
        F: Future<Output = Result<Option<Hold>, CallError>> + Send + 'static,
    {
        let plan = self.plan(member);
        let access = lock(&self.state).access(member, bird)?;
        let permit = match access.call_order.try_acquire() {
            Ok(permit) => permit,
            Err(_) => access.call_order.acquire().await.or(Err(AttemptError::Evicted))?,
        };
        let address = loop {
            let next = lock(&self.state).next(&access, plan, bird)?;
            match next {
                Next::Send(address) => break address,
                Next::Wait => access.changed.notified().await,
                Next::Take => self.add_bird(access.clone(), take()).await?,
                Next::Miss => return Err(missed(bird)),
            }
        };
        let step = Step::Call { member, outcomes: self.outcomes(), call };
        let answer = hold::send(&plan.plane, address, step, RUN_WITHIN);
        drop(permit);
        Ok(answer.await.inspect_err(|_| lock(&self.state).evicted.add(member))?)
    }

    /// Lets a member read the store, which lacks the changes of this round. So a member that follows such changes
    /// must leave, and needs a round of its own.
    ///
    /// The answer may rest on the hold of any of its birds. So each is committed or checked, even without a call.
    pub(super) fn admit_query(&self, member: usize) -> Result<(), AttemptError> {
        if planted(Bug::BlindQueries) {
            return Ok(());
        }
        if self.follows_changes(member) {
            // No `blame`, which would make the next round smaller. The other members have lost no time.
            return Err(AttemptError::NeedsOwnRound);
        }
        lock(&self.state).birds.rely_on_all(member);
        Ok(())
    }

    /// Whether an earlier member has made changes that may yet commit or be undone, or can still make some.
    pub(super) fn follows_changes(&self, member: usize) -> bool {
        let state = lock(&self.state);
        let is_earlier = |members: Members| members.first().is_some_and(|first| first < member);
        self.plan(member).key.is_some()
            && (is_earlier(state.running) || is_earlier(state.outcomes.kept))
    }

    /// Other members may wait for the bird, so this goes on if the member that has asked for it leaves.
    fn add_bird(
        self: &Arc<Self>,
        access: Arc<MemberAccess>,
        taking: impl Future<Output = Result<Option<Hold>, CallError>> + Send + 'static,
    ) -> RunToCompletion<Result<(), CallError>> {
        let round_state = self.clone();
        RunToCompletion::new(self.plan(access.member).plane.clone(), async move {
            let mut taken = taking.await;
            let hold = taken.as_mut().ok().and_then(Option::take);
            hold.iter().for_each(|hold| round_state.leases.push(hold.address));
            let waiting = lock(&round_state.state).birds.on_taken(&access, hold);
            waiting.iter().for_each(|access| access.changed.notify_one());
            taken.map(drop)
        })
    }

    /// Passes the member's birds on. Without a result, its calls are undone. Does nothing if it has ended before.
    pub(super) fn end(&self, member: usize, returned: Option<&Returned>) {
        let mut state = lock(&self.state);
        if !state.running.has(member) {
            return;
        }
        state.running.remove(member);
        if let Some(Returned { answer, is_err }) = returned {
            state.outcomes.note(member, *is_err);
            state.answers[member] = answer.clone();
        }
        let successors = state.birds.successors(member, state.running);
        let is_last = state.running.is_empty();
        drop(state);
        successors.iter().for_each(|access| access.changed.notify_one());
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

    /// Ends the members that still run. If `slowest` is among them, it is to blame.
    pub(super) fn evict_the_rest(&self, slowest: Option<usize>) {
        let mut state = lock(&self.state);
        for member in std::mem::take(&mut state.running).each() {
            state.evicted.add(member);
            if slowest == Some(member) {
                state.failed_members.add(member);
            }
        }
    }

    pub(super) fn evicted(&self) -> Members {
        lock(&self.state).evicted
    }

    pub(super) fn blame(&self, member: usize) {
        let mut state = lock(&self.state);
        state.failed_members.add(member);
        if state.running.has(member) {
            state.evicted.add(member);
        }
    }

    /// The trouble of a bird that several members share is no single member's fault.
    pub(super) fn blame_sole_user(&self, bird: BirdUsage) {
        if let Some(member) = bird.users.first().filter(|_| bird.users.len() == 1) {
            self.blame(member);
        }
    }

    /// What one member gets if the round fails with this error, or goes on without that member.
    pub(super) fn error_for(&self, member: usize, error: AttemptError) -> AttemptError {
        lock(&self.state).error_for(member, error)
    }

    pub(super) fn outcomes(&self) -> MemberOutcomes {
        lock(&self.state).outcomes
    }

    pub(super) fn bird_count(&self) -> usize {
        lock(&self.state).birds.len()
    }

    /// Ends all calls, and gives the birds away.
    pub(super) fn close(&self) -> RoundBirds {
        let mut state = lock(&self.state);
        state.running = Members::default();
        std::mem::take(&mut state.birds)
    }

    pub(super) fn receipts(&self, bird: BirdUsage) -> Vec<KeyedAnswer> {
        let state = lock(&self.state);
        let receipt = |member: usize| {
            let key = self.plan(member).key.as_ref()?;
            let answer = state.answers[member].clone();
            Some(KeyedAnswer { key: key.bytes.clone(), digest: key.digest, answer })
        };
        bird.keeps_key_of.among(state.outcomes.returned).each().filter_map(receipt).collect()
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
    fn access(
        &mut self,
        member: usize,
        bird: &BirdTarget,
    ) -> Result<Arc<MemberAccess>, AttemptError> {
        self.check_running(member)?;
        self.birds.access(member, bird).ok_or_else(|| missed(bird))
    }

    fn next(
        &mut self,
        access: &MemberAccess,
        plan: &Plan,
        bird: &BirdTarget,
    ) -> Result<Next, AttemptError> {
        self.check_running(access.member)?;
        Ok(self.birds.next(access, plan, bird, self.running)?)
    }

    fn check_running(&self, member: usize) -> Result<(), AttemptError> {
        if self.running.has(member) {
            Ok(())
        } else {
            Err(self.error_for(member, AttemptError::Evicted))
        }
    }

    fn error_for(&self, member: usize, error: AttemptError) -> AttemptError {
        if self.failed_members.has(member) { error.for_failed_member() } else { error }
    }
}

fn missed(bird: &BirdTarget) -> AttemptError {
    tracing::debug!(bird = %bird.name(), "a transaction runs again, to wait for a bird that it hasn't named");
    AttemptError::MissedBird
}
