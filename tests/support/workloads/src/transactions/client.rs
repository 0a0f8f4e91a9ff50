//! Runs operations on a nest, and reads what they have left.

use std::time::Duration;

use anyhow::ensure;
use flock_actix::calls::CallError;
use flock_actix::transactions::{Transact as _, TransactionRefusal};
use flock_actix::{BirdRef, Flock};

use super::birds::*;
use super::history::{Action, Operation, Outcome, PURSES, Seen, Settled, TILL, Transfer};
use crate::list::View;

const BADGE: &str = "badge";

/// Two vouchers compete for each badge.
const fn badge_of(voucher: usize) -> usize {
    voucher / 2
}

pub async fn execute(flock: &Flock, operation: &Operation, deadline: Duration) -> Outcome {
    let client = Client { flock, id: operation.id, deadline };
    match client.run(&operation.action).await {
        Ok(seen) => Outcome::Answered(seen),
        Err(error) if is_wrong(&error) => Outcome::Wrong(format!("{error:?}")),
        Err(error) => Outcome::Unknown(format!("{error:?}")),
    }
}

const fn is_wrong(error: &CallError) -> bool {
    match error {
        CallError::Transaction(refusal) => !matches!(refusal, TransactionRefusal::TooSlow),
        CallError::KeyReused | CallError::NoSuchBird | CallError::NotEncodable(_) => true,
        _ => false,
    }
}

fn purse(flock: &Flock, id: usize) -> BirdRef<Purse> {
    flock.by_id::<Purse>(id).expect("the name is valid")
}

/// The number may differ in each attempt.
fn third_purse(Transfer { from, to, .. }: Transfer, number: usize) -> usize {
    let others = Vec::from_iter((0..PURSES).filter(|id| ![from, to].contains(id)));
    others[number % others.len()]
}

struct Client<'a> {
    flock: &'a Flock,
    id: u64,
    deadline: Duration,
}

/// The answer of a transaction.
type Answer = Result<Result<Seen, Seen>, CallError>;

impl Client<'_> {
    async fn run(&self, action: &Action) -> Result<Seen, CallError> {
        let Self { flock, id, deadline } = *self;
        let (Ok(seen) | Err(seen)) = match *action {
            Action::Transfer(transfer) => self.transfer(transfer).await?,
            Action::Fund { purse, voucher } => self.fund(purse, voucher).await?,
            Action::Redeem { purse, voucher } => self.redeem(purse, voucher).await?,
            Action::Audit(ref purses) => self.audit(purses).await?,
            Action::Append(bird) => {
                let call = purse(flock, bird).book(id, 0).once(id.to_string());
                Ok(vec![(bird, call.deadline(deadline).await?)])
            }
            Action::Read(bird) => {
                Ok(vec![(bird, purse(flock, bird).look().deadline(deadline).await?)])
            }
            Action::FreshRead(bird) => {
                Ok(vec![(bird, purse(flock, bird).look().fresh().deadline(deadline).await?)])
            }
        };
        Ok(seen)
    }

    /// Amounts differ, so that two halves of different transactions don't cancel out.
    const fn amount(&self) -> i64 {
        1 + (self.id % 997) as i64
    }

    const fn names_birds(&self) -> bool {
        !self.id.is_multiple_of(2)
    }

    async fn transfer(&self, transfer: Transfer) -> Answer {
        let payer = purse(self.flock, transfer.from);
        let payee = purse(self.flock, transfer.to);
        let consulted = transfer.consults.map(|id| purse(self.flock, id));
        let till = self.flock.by_id::<Till>(0usize).ok().filter(|_| transfer.is_numbered);
        payer
            .transaction("transfer", self.id.to_string(), &transfer)
            .with_all(consulted.iter().chain([&payee]).filter(|_| !transfer.finds))
            .with_all(till.iter().filter(|_| !transfer.finds))
            .deadline(self.deadline)
            .run(async |tx| {
                let debited = tx.call(payer.book(self.id, -self.amount())).await;
                let credited = tx.call(payee.book(self.id, self.amount())).await;
                let mut seen = vec![(transfer.from, debited), (transfer.to, credited)];
                if let Some(named) = transfer.consults {
                    let id =
                        if transfer.finds { third_purse(transfer, debited.length) } else { named };
                    if transfer.queries && !transfer.finds {
                        seen.push((id, self.query(id).await?));
                    } else {
                        seen.push((id, tx.call(purse(self.flock, id).look()).await));
                    }
                }
                if transfer.queries {
                    for id in [transfer.from, transfer.to] {
                        seen.push((id, self.query(id).await?));
                    }
                }
                if let Some(till) = &till {
                    seen.push((TILL, tx.call(till.number(self.id)).await));
                }
                if transfer.has_effects {
                    tx.call(payee.announce(self.id, credited)).await;
                }
                if transfer.panics {
                    tx.call(payee.burst()).await;
                }
                if transfer.is_declined { Err(seen) } else { Ok(seen) }
            })
            .await
    }

    /// The checker takes the `Err` for a lost transfer, if it ever becomes an answer.
    async fn query(&self, purse: usize) -> Result<View, Seen> {
        let rows =
            self.flock.view::<Balance>().key(purse as u64).all().await.or(Err(Seen::new()))?;
        Ok(rows.first().map_or_else(View::default, |row| row.view))
    }

    async fn fund(&self, from: usize, voucher: usize) -> Answer {
        let badge = badge_of(voucher);
        let payer = purse(self.flock, from);
        let voucher = purse(self.flock, voucher);
        payer
            .transaction("issue", self.id.to_string(), &from)
            .with_all(self.names_birds().then_some(&voucher))
            .deadline(self.deadline)
            .run(async |tx| {
                if tx.call(voucher.load(self.id, self.amount())).await.is_none()
                    && tx.owner_of::<usize>(BADGE, badge).await.is_none()
                {
                    tx.claim(BADGE, badge, &voucher).await.or(Err(Seen::new()))?;
                    tx.call(voucher.wear(badge)).await;
                }
                Ok(vec![(from, tx.call(payer.book(self.id, -self.amount())).await)])
            })
            .await
    }

    /// The voucher has the key, whose receipt must outlive it.
    async fn redeem(&self, to: usize, voucher: usize) -> Answer {
        let payee = purse(self.flock, to);
        let voucher = purse(self.flock, voucher);
        voucher
            .transaction("redeem", self.id.to_string(), &to)
            .with_all(self.names_birds().then_some(&payee))
            .deadline(self.deadline)
            .run(async |tx| {
                let contents = tx.call(voucher.dissolve()).await;
                Ok(vec![(to, tx.call(payee.absorb(self.id, contents)).await)])
            })
            .await
    }

    async fn audit(&self, ids: &[usize]) -> Answer {
        let birds: Vec<_> = ids.iter().map(|id| purse(self.flock, *id)).collect();
        birds[0]
            .read_transaction()
            .with_all(birds.iter().filter(|_| self.names_birds()))
            .deadline(self.deadline)
            .run(async |tx| {
                let mut seen = Vec::new();
                for (id, bird) in ids.iter().zip(&birds) {
                    seen.push((*id, tx.call(bird.look()).await));
                }
                Ok(seen)
            })
            .await
    }
}

/// The sum of all balances in the view, if it can be read.
pub async fn sum(flock: &Flock) -> Option<i64> {
    let rows = flock.view::<Balance>().all().await.ok()?;
    Some(rows.iter().map(|row| row.balance).sum())
}

/// Reads all birds from the store, when no operation runs any more. Fails while a purse has a job or a
/// message left.
pub async fn settled(flock: &Flock) -> anyhow::Result<Settled> {
    for id in 0..PURSES {
        let open = purse(flock, id).open_work().fresh().await?;
        ensure!(open == 0, "purse {id} has {open} jobs and messages left");
    }
    let mut all = Settled::default();
    for row in flock.view::<Balance>().all().await? {
        let id = row.purse as usize;
        all.purses.insert(id, flock.stored_state(&purse(flock, id)).await?.unwrap_or_default());
        ensure!(all.purses[&id].balance == row.balance, "the view is wrong about purse {id}");
    }
    // The last vouchers may all be deleted.
    let last_voucher = all.purses.keys().max().map_or(0, |id| id + 10);
    for badge in 0..=badge_of(last_voucher) {
        let owner = flock.owner_of::<usize>(BADGE, badge).await?;
        all.badges.extend(owner.map(|voucher| (badge, voucher)));
    }
    all.numbers = flock.stored_state(&flock.by_id::<Till>(0usize)?).await?.unwrap_or_default();
    all.effects = flock.stored_state(&flock.by_id::<Observer>(0usize)?).await?.unwrap_or_default();
    Ok(all)
}
