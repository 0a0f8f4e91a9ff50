//! A round that holds all its birds, and its end: each bird hands over one write, and one group commits them.

use std::future::pending;
use std::sync::Arc;

use flock_proto::Time;
use tokio::sync::oneshot;

use crate::base::error::{CallError, TransactionRefusal};
use crate::base::runtime::bugs::{Bug, planted};
use crate::durable::signals::wake;
use crate::durable::storage::queues::{Lane, QueuePosition};
use crate::durable::transactions::attempt_error::AttemptError;
use crate::durable::transactions::hold::{Hold, Purpose, RunToCompletion, all};
use crate::durable::transactions::lease_timer::{LeaseTimer, Leases};
use crate::durable::transactions::limits::{ACQUIRE_WITHIN, LEASE, MAX_BYTES};
use crate::durable::transactions::members::{MemberOutcomes, Members};
use crate::durable::transactions::plan::{BirdTarget, Plan};
use crate::durable::transactions::round_birds::BirdUsage;
use crate::durable::transactions::round_state::{Returned, RoundState};
use crate::durable::transactions::siblings::Sibling;
use crate::durable::transactions::wire::{Checked, Handed, SentWrite, Step, Verdict};
use crate::durable::transactions::{group, part_receipts};
use crate::store::Write;

/// Dropping this undoes all calls.
pub(super) struct Round {
    pub(super) round_state: Arc<RoundState>,
    sibling: Option<Sibling>,
}

/// One member's part in a round. Dropping it undoes that member's calls, unless its closure has returned.
pub(super) struct Membership {
    pub(super) round_state: Arc<RoundState>,
    pub(super) member: usize,
    role: Role,
}

enum Role {
    /// The only member finishes its round itself, which saves the way to another thread.
    Alone(Round),
    /// The queue's scheduler finishes the round, and sends the outcome.
    Shared(oneshot::Receiver<Result<(), AttemptError>>),
    /// The member has stopped waiting for that, and the round goes on.
    Detached,
    Left,
}

/// A round whose members have ended.
struct Closing {
    round_state: Arc<RoundState>,
    outcomes: MemberOutcomes,
    needed: Vec<(Hold, BirdUsage)>,
    /// Birds with a queue that need no write. If they were freed now, the next round would begin while this one still
    /// holds its other birds.
    idle: Vec<Hold>,
    sibling: Option<Sibling>,
}

impl Membership {
    pub(super) fn alone(round: Round) -> Self {
        Self { round_state: round.round_state.clone(), member: 0, role: Role::Alone(round) }
    }

    pub(super) const fn shared(
        round_state: Arc<RoundState>,
        member: usize,
        outcome: oneshot::Receiver<Result<(), AttemptError>>,
    ) -> Self {
        Self { round_state, member, role: Role::Shared(outcome) }
    }

    /// The birds whose leases this member must renew.
    pub(super) fn leases(&self) -> Option<Leases> {
        matches!(self.role, Role::Alone(_)).then(|| self.round_state.leases.clone())
    }

    /// Resolves if the round goes on without this member.
    pub(super) async fn evicted(&mut self) -> AttemptError {
        let Role::Shared(outcome) = &mut self.role else { return pending().await };
        let _ = outcome.await;
        self.role = Role::Left;
        self.round_state.error_for(self.member, AttemptError::Evicted)
    }

    pub(super) fn leave(&mut self) {
        self.round_state.end(self.member, None);
        self.role = Role::Left;
    }

    /// Returns when the member may be answered. Even an `Err` of its closure may be due to an earlier member.
    pub(super) async fn finish(
        &mut self,
        returned: &Returned,
        timer: &mut LeaseTimer,
    ) -> Result<(), AttemptError> {
        self.round_state.end(self.member, Some(returned));
        let outcome = self.await_outcome(timer).await;
        outcome.map_err(|error| self.round_state.error_for(self.member, error))
    }

    async fn await_outcome(&mut self, timer: &mut LeaseTimer) -> Result<(), AttemptError> {
        match std::mem::replace(&mut self.role, Role::Left) {
            Role::Alone(round) => {
                let confirmed = round.finish(timer).await?;
                timer.leases.clear();
                Ok(timer.wait_until(Time::NEVER, confirmed).await?)
            }
            Role::Shared(outcome) => {
                let told = timer.wait_until(Time::NEVER, outcome).await;
                told.inspect_err(|_| self.role = Role::Detached)?
                    .unwrap_or(Err(AttemptError::Evicted))
            }
            Role::Detached | Role::Left => Err(AttemptError::Evicted),
        }
    }

    pub(super) fn follows_changes(&self) -> bool {
        self.round_state.follows_changes(self.member)
    }

    pub(super) fn may_have_landed(&self) -> bool {
        let may_commit =
            matches!(self.role, Role::Detached) || self.round_state.bytes_in_store().is_some();
        may_commit && self.round_state.outcomes().returned.has(self.member)
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.leave();
    }
}

impl Round {
    pub(super) fn new(plans: Vec<Arc<Plan>>, holds: Vec<Hold>, sibling: Option<Sibling>) -> Self {
        Self { round_state: Arc::new(RoundState::new(plans, holds)), sibling }
    }

    /// Call this when all members have ended. They may be answered once the returned future has resolved.
    pub(super) async fn finish(
        self,
        timer: &mut LeaseTimer,
    ) -> Result<RunToCompletion<()>, AttemptError> {
        let closing = self.free_unused_birds();
        let plane = closing.plan().plane.clone();
        if closing.plan().key.is_none() || closing.needed.is_empty() {
            timer.wait(closing.check()).await?;
            return Ok(RunToCompletion::new(plane, async {}));
        }
        let since = plane.now();
        let (writes, bytes) = timer.wait(closing.collect_writes()).await?;
        closing.round_state.set_bytes_in_store(Some(bytes));
        let mut commit = RunToCompletion::new(plane, closing.commit_and_tell(writes, since));
        if let Ok(outcome) = timer.wait_until(since + LEASE, &mut commit).await {
            return Ok(outcome?);
        }
        // The birds' own nests may have a better way to the store.
        timer.leases.clear();
        Ok(timer.wait(commit).await?)
    }

    fn free_unused_birds(mut self) -> Closing {
        let outcomes = self.round_state.outcomes();
        let mut needed = Vec::new();
        let mut idle = Vec::new();
        for (hold, used) in self.round_state.close().into_holds() {
            if used.is_needed(outcomes) {
                needed.push((hold, used));
            } else if hold.purpose == Purpose::Queued {
                idle.push(hold);
            }
        }
        Closing {
            round_state: self.round_state.clone(),
            outcomes,
            needed,
            idle,
            sibling: self.sibling.take(),
        }
    }
}

impl Drop for Round {
    fn drop(&mut self) {
        drop(self.round_state.close());
    }
}

impl Closing {
    /// All members have the same nest, and either all have keys or none.
    fn plan(&self) -> &Arc<Plan> {
        self.round_state.plan(0)
    }

    /// Ends a round that only reads. No rival had changed a row when the last bird was acquired.
    async fn check(self) -> Result<(), AttemptError> {
        let Self { round_state, outcomes, needed, idle, .. } = self;
        let is_shared = round_state.is_shared();
        let ask =
            |(hold, _): &(Hold, _)| hold.send(Step::Check { outcomes, is_shared }, ACQUIRE_WITHIN);
        let checks = needed.iter().map(ask).collect();
        drop(idle);
        let answers: Vec<Option<Checked>> = all(checks).await?;
        for answer in &answers {
            if let Some(Checked::FailedBy(member)) = answer {
                round_state.blame(*member);
                return Err(AttemptError::Evicted);
            }
        }
        let verdict = if outcomes.kept.is_empty() { Verdict::Aborted } else { Verdict::Committed };
        for ((hold, _), answer) in needed.into_iter().zip(answers) {
            match answer {
                Some(_) => _ = hold.end(verdict).await,
                None => hold.forget(),
            }
        }
        Ok(())
    }

    /// Returns one write for each needed bird, and the size of all.
    async fn collect_writes(&self) -> Result<(Vec<Write>, usize), AttemptError> {
        let sent = self.hand_over().await?;
        let bytes = sent.iter().map(|(write, _)| write.size()).sum();
        if bytes > MAX_BYTES {
            let largest = sent.iter().zip(&self.needed).max_by_key(|((write, _), _)| write.size());
            largest.into_iter().for_each(|(_, (_, used))| self.round_state.blame_sole_user(*used));
            return Err(TransactionRefusal::TooLarge.into());
        }
        let named = sent.into_iter().zip(&self.needed).map(|((write, changed_by), (hold, _))| {
            (write.of_bird(hold.bird.name().clone()), changed_by)
        });
        let mut writes = Vec::from_iter(named);
        for member in self.outcomes.kept.each() {
            part_receipts::add_receipts(self.round_state.plan(member), member, &mut writes);
        }
        for member in self.outcomes.returned.each() {
            part_receipts::add_short_form(self.round_state.plan(member), &mut writes);
        }
        Ok((writes.into_iter().map(|(write, _)| write).collect(), bytes))
    }

    /// Returns each write with the members that have changed its bird.
    async fn hand_over(&self) -> Result<Vec<(SentWrite, Members)>, AttemptError> {
        let Self { round_state, outcomes, needed, .. } = self;
        let ask = |(hold, used): &(Hold, BirdUsage)| {
            hold.hand_over(*outcomes, round_state.receipts(*used), round_state.is_shared())
        };
        let answers = Vec::from_iter(needed.iter().map(ask));
        let mut sent = Vec::with_capacity(answers.len());
        for (answer, (_, used)) in answers.into_iter().zip(needed) {
            match answer.await {
                Ok(Handed::Write(write, changed_by)) => sent.push((write, changed_by)),
                Ok(Handed::FailedBy(member)) => round_state.blame(member),
                Err(error) => {
                    if round_state.is_shared() {
                        round_state.blame_sole_user(*used);
                    }
                    return Err(error.into());
                }
            }
        }
        if sent.len() == needed.len() { Ok(sent) } else { Err(AttemptError::Evicted) }
    }

    async fn commit_and_tell(
        mut self,
        writes: Vec<Write>,
        since: Time,
    ) -> Result<RunToCompletion<()>, CallError> {
        let plan = self.plan().clone();
        self.needed.iter_mut().for_each(|(hold, _)| hold.put_in_doubt());
        let names = writes.iter().map(|write| write.row.name.clone()).collect();
        let position = self
            .sibling
            .take()
            .map_or(QueuePosition::Last(Lane::Small), Sibling::into_queue_position);
        let outcome = group::commit(&plan.storage, names, writes, since, position).await;
        if let Err(CallError::NotStored { .. } | CallError::Transaction(_)) = outcome.result {
            self.round_state.set_bytes_in_store(None);
        }
        let mut confirmations = Vec::with_capacity(self.needed.len());
        for (hold, used) in self.needed {
            let bird = hold.bird.clone();
            if outcome.suspects == std::slice::from_ref(bird.name()) {
                self.round_state.blame_sole_user(used);
            }
            confirmations.push((hold.end(outcome.verdict_for(bird.name())), bird));
        }
        outcome.result?;
        plan.storage.transactions.stats.note_round(self.outcomes.returned.len());
        Ok(RunToCompletion::new(plan.plane.clone(), async move {
            let mut silent = Vec::new();
            for (confirmation, bird) in confirmations {
                if confirmation.await.is_err() {
                    silent.push(bird);
                }
            }
            make_check_rows(&plan, &silent).await;
        }))
    }
}

/// Makes sure that no instance of these birds still has its row from before a commit. A bird that can't be
/// reached is cut off from its flock, and then checks its row anyway.
pub(super) async fn make_check_rows(plan: &Plan, birds: &[BirdTarget]) {
    if planted(Bug::NoConfirmation) {
        return;
    }
    let send = |bird: &BirdTarget| wake::check_row(&plan.plane, bird.name(), bird.species, LEASE);
    let checks = Vec::from_iter(birds.iter().map(send));
    for check in checks {
        let _ = check.await;
    }
}
