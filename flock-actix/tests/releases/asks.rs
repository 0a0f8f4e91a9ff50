//! An ask is repeated by another build than the one that has first sent it.

use std::time::Duration;

use flock_actix::calls::CallError;
use serde::{Deserialize, Deserializer, Serialize, de};

use crate::deploys::Deploys;
use crate::waiting::eventually;

/// An answer that the canary can't take, so that it ends between an ask's effect and its result.
#[derive(Serialize)]
struct Lost(u64);

impl<'de> Deserialize<'de> for Lost {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        Err(de::Error::custom("the answer is lost"))
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Total(u64);

macro_rules! build {
    ($module:ident, $answer:ident $(, $argument:ident)?) => {
        mod $module {
            use flock_actix::jobs::{Ask, Done};
            use flock_actix::{Flock, Hatch, MethodError, Stored, species};

            #[derive(Hatch)]
            pub(super) struct Account(Stored<(u64, Option<bool>)>, Flock);

            #[species("account", id = u32)]
            impl Account {
                pub(super) fn collect(&mut self $(, $argument: Option<u8>)?) -> Result<String, MethodError> {
                    let buyer = self.1.by_id::<Self>(2)?;
                    Ok(self.0.ask_until_answered("debit", buyer.debit(500 $(, $argument)?))?)
                }

                #[message(type = Debit)]
                pub(super) fn debit(&mut self, cents: u64 $(, $argument: Option<u8>)?) -> super::$answer {
                    $(let _ = $argument;)?
                    self.0.write().0 += cents;
                    super::$answer(self.0.read().0)
                }

                fn debited(&mut self, done: Done<Ask<Account, Debit>>) {
                    self.0.write().1 = Some(done.result.is_ok());
                }

                pub(super) fn debits(&self) -> u64 {
                    self.0.read().0
                }

                pub(super) fn is_credited(&self) -> Option<bool> {
                    self.0.read().1
                }
            }
        }
    };
}

build!(old, Total);
build!(canary, Lost, coupon);

#[simulated::test]
async fn an_ask_is_recognised_after_a_rollback_but_a_call_with_its_key_is_compared() {
    use canary::AccountCalls as _;
    use old::AccountCalls as _;

    for coupon in [None, Some(7)] {
        let mut flock = Deploys::of::<canary::Account>().await;
        let [seller, buyer] = [1, 2].map(|id| flock.nest().by_id::<canary::Account>(id).unwrap());
        let key = seller.collect(coupon).await.unwrap().unwrap();
        eventually(async || buyer.debits().await == Ok(500)).await;

        flock.deploy::<old::Account>().await;
        flock.flock.advance(Duration::from_secs(60)).await;
        let [seller, buyer] = [1, 2].map(|id| flock.nest().by_id::<old::Account>(id).unwrap());
        assert_eq!(seller.is_credited().until_some().await, Ok(true), "{coupon:?}");
        assert_eq!(buyer.debit(9).once(key).await, Err(CallError::KeyReused));
        assert_eq!(buyer.debits().await, Ok(500));
    }
}
