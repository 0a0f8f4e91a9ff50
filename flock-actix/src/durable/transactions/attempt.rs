//! One attempt at a transaction: runs the user's code, and commits the birds' writes.

use std::pin::pin;
use std::sync::Arc;

use flock_proto::Time;

use crate::durable::signals::wake;
use crate::durable::transactions::body::{Calls, Returned, Transaction};
use crate::durable::transactions::hold::{self, Hold, ToTheEnd, all};
use crate::durable::transactions::limits::{LEASE, MAX_BYTES, RUN_WITHIN, TAKE_WITHIN};
use crate::durable::transactions::pacer::Pacer;
use crate::durable::transactions::plan::{Named, Plan};
use crate::durable::transactions::wire::{
    Checked, HandOver, KeyedAnswer, SentWrite, Step, Verdict,
};
use crate::durable::transactions::{group, parts, scope};
use crate::error::{CallError, TransactionRefusal};
use crate::overload::origin::Origin;
use crate::runtime::bugs::{Bug, planted};
use crate::store::Write;

/// An attempt that holds all its birds. Dropping it undoes their calls.
pub(super) struct Attempt {
    plan: Arc<Plan>,
    /// One for each of the plan's birds.
    holds: Vec<Hold>,
}

/// An attempt whose birds have handed over their writes.
pub(super) struct Prepared {
    attempt: Attempt,
    writes: Vec<Write>,
    since: Time,
}

impl Attempt {
    pub(super) const fn new(plan: Arc<Plan>, holds: Vec<Hold>) -> Self {
        Self { plan, holds }
    }

    pub(super) async fn run<F: Future<Output = Result<Returned, CallError>>>(
        &mut self,
        pacer: &mut Pacer,
        is_repeat: bool,
        body: impl FnOnce(Transaction) -> F,
    ) -> Result<Returned, CallError> {
        let addresses = self.holds.iter().map(|it| it.address).collect();
        let (calls, mut interrupted) = Calls::new(self.plan.clone(), addresses, is_repeat);
        let body = Origin::Inside.of_task(body(Transaction(calls.clone())));
        let body = async {
            tokio::select! {
                biased;
                Ok(error) = &mut interrupted => Err(error),
                returned = calls.time(scope::as_body(body)) => returned,
            }
        };
        let returned = self.supervise(pacer, &calls, body).await?;
        // The code may have stopped waiting for the call that has failed.
        if let Ok(error) = interrupted.try_recv() {
            return Err(error);
        }
        calls.close(returned.is_err)?;
        Ok(returned)
    }

    /// Limits the time of the user's code.
    async fn supervise(
        &mut self,
        pacer: &mut Pacer,
        calls: &Calls,
        body: impl Future<Output = Result<Returned, CallError>>,
    ) -> Result<Returned, CallError> {
        let mut body = pin!(body);
        let returned = pacer.wait_while(|| calls.deadline(), &mut body).await?;
        calls.check_time()?;
        if let Some(returned) = returned {
            return returned;
        }
        self.holds.clear();
        pacer.leases.clear();
        // Only the open call's answer tells a method that blocks from a nest that is frozen.
        let _ = pacer.wait_until(self.plan.plane.now() + RUN_WITHIN, body).await;
        calls.check_time()?;
        Err(CallError::TimedOut)
    }

    /// Ends a transaction that only reads. No rival had changed a row when the last bird was taken.
    pub(super) async fn check(self, returned: &Returned) -> Result<(), CallError> {
        let check = |it: &Hold| hold::send(&self.plan.plane, it.address, &Step::Check, TAKE_WITHIN);
        let answers = all(self.holds.iter().map(check).collect()).await?;
        let verdict = if returned.is_err { Verdict::Aborted } else { Verdict::Committed };
        for (hold, answer) in self.holds.into_iter().zip(answers) {
            match answer {
                Some(Checked::AwaitsVerdict) => _ = hold.end(verdict).await,
                None => hold.forget(),
            }
        }
        Ok(())
    }

    pub(super) async fn prepare(self, returned: &Returned) -> Result<Prepared, CallError> {
        let plan = &self.plan;
        let since = plan.plane.now();
        let mut asked = Vec::with_capacity(self.holds.len());
        for (hold, name) in self.holds.iter().zip(plan.names.iter()) {
            let receipt = plan.key_at(name).map(|key| KeyedAnswer {
                key: key.bytes.clone(),
                digest: key.digest,
                answer: returned.answer.clone(),
            });
            let step = Step::HandOver(HandOver { undoes: returned.is_err, receipt });
            asked.push(hold::send::<SentWrite>(&plan.plane, hold.address, &step, LEASE));
        }
        let sent = all(asked).await?;
        if sent.iter().map(SentWrite::size).sum::<usize>() > MAX_BYTES {
            return Err(TransactionRefusal::TooLarge.into());
        }
        let mut writes: Vec<_> = sent
            .into_iter()
            .zip(plan.names.iter())
            .map(|(it, name)| it.of_bird(name.clone()))
            .collect();
        if !returned.is_err {
            parts::add_receipts(plan, &mut writes);
        }
        Ok(Prepared { attempt: self, writes, since })
    }
}

impl Prepared {
    /// After any error but `NotStored` or a refusal, the transaction may have taken effect.
    pub(super) async fn commit(self, pacer: &mut Pacer) -> Result<(), CallError> {
        let renews_until = self.since + LEASE;
        let mut commit = ToTheEnd::new(self.attempt.plan.plane.clone(), self.commit_and_tell());
        if let Ok(outcome) = pacer.wait_until(renews_until, &mut commit).await {
            return outcome;
        }
        // The birds' own nests may have a better way to the store.
        pacer.leases.clear();
        pacer.wait(commit).await
    }

    async fn commit_and_tell(self) -> Result<(), CallError> {
        let Attempt { plan, mut holds } = self.attempt;
        holds.iter_mut().for_each(Hold::put_in_doubt);
        let outcome =
            group::commit(&plan.storage, plan.names.clone(), self.writes, self.since).await;
        let tell = |(hold, bird): (Hold, _)| hold.end(outcome.verdict_for(bird));
        let confirmations = Vec::from_iter(holds.into_iter().zip(&*plan.names).map(tell));
        outcome.result?;
        let mut silent = Vec::new();
        for (confirmation, bird) in confirmations.into_iter().zip(&plan.birds) {
            if confirmation.await.is_err() {
                silent.push(bird.clone());
            }
        }
        make_check_rows(&plan, &silent).await;
        Ok(())
    }
}

/// Makes sure that no instance of these birds still has its row from before a commit. One that can't be
/// reached has no trust, and checks its row anyway.
pub(super) async fn make_check_rows(plan: &Plan, birds: &[Named]) {
    if planted(Bug::NoConfirmation) {
        return;
    }
    let send = |bird: &Named| wake::check_row(&plan.plane, bird.name(), bird.species, LEASE);
    let checks = Vec::from_iter(birds.iter().map(send));
    for check in checks {
        let _ = check.await;
    }
}
