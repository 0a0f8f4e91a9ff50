//! Claims, and birds that a transaction hasn't named.

use std::error::Error;
use std::fmt::Display;
use std::hash::Hash;
use std::str::FromStr;

use flock_actix::transactions::{Taken, Transaction, TransactionRefusal};
use flock_actix::web::HttpError;
use flock_actix::{BirdName, Flock, RequestError};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::gives;

implement!(Taken => Clone, Eq, Error, Hash, Serialize, DeserializeOwned, Into<HttpError>, Send, Sync);

const _: fn(&Taken) -> &str = Taken::kind;
const _: fn(TransactionRefusal) -> RequestError = RequestError::Transaction;

/// A user's generic code has only the released bounds.
async fn claim_any<V: Serialize, O: Display, T: FromStr>(
    nest: &Flock,
    tx: &Transaction,
    value: fn() -> V,
    owner: fn() -> O,
) {
    let _ = tx.claim("kind", value(), owner()).await;
    let _ = tx.change_claim("kind", value(), value(), owner()).await;
    let _ = tx.release("kind", value(), owner()).await;
    let _ = tx.owner_of::<T>("kind", value()).await;
    let _ = nest.owner_of::<T>("kind", value()).await;
    let _ = nest.claims_of("kind", owner()).await;
}

fn futures(nest: &Flock, tx: &Transaction) {
    gives::<Result<(), Taken>>(tx.claim("slug", (7, "home"), 1));
    gives::<Result<(), Taken>>(tx.change_claim("town", Some("Bath"), "York", 1));
    gives::<bool>(tx.release("town", "York", 1));
    gives::<Option<u32>>(tx.owner_of("town", "York"));
    gives::<Result<Option<u32>, RequestError>>(nest.owner_of("town", "York"));
    gives::<Result<Vec<BirdName>, RequestError>>(nest.claims_of("town", 1));
}

fn refusals() {
    use TransactionRefusal::*;

    let _ = [BadClaimKind, BadClaimValue, BadClaimOwner, NoNestForClaims, PlainLookUp];
    let _: [fn(Box<str>) -> TransactionRefusal; _] = [Request, OwnBird];
}

#[cfg(feature = "testing")]
#[tokio::test]
async fn a_taken_value_undoes_the_call_of_a_found_bird_and_is_a_conflict() {
    use flock_actix::testing::MemoryStore;

    use super::club::{ByTown, Club, open};

    let nest = Flock::builder("shop").store(MemoryStore::new()).species::<Club>().stay_awake();
    let nest = nest.local().await.expect("it starts");
    nest.view::<ByTown>().filled().await.unwrap();
    assert_eq!(open(&nest, 1, "York").await, Ok(Ok(())));
    let taken = open(&nest, 2, "York").await.unwrap().unwrap_err();
    assert_eq!(nest.view::<ByTown>().key("York").count().await, Ok(1));
    assert_eq!(HttpError::from(anyhow::Error::from(taken)).status(), 409);
}
