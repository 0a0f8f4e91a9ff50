//! Claims, releases and looks up unique values in a transaction.

use flock_proto::{BirdName, SpeciesId, View};
use serde::Serialize;
use tokio::sync::oneshot;

use crate::base::error::{CallError, RequestError, Taken, TransactionRefusal};
use crate::base::runtime::lock;
use crate::base::runtime::tasks::BoxFuture;
use crate::cluster::delivery::send::Target;
use crate::durable::storage::warned::Pattern;
use crate::durable::transactions::body::Transaction;
use crate::durable::transactions::scope;
use crate::durable::unique_values::bird::{ClaimBird, ClaimBirdCalls as _};
use crate::durable::unique_values::owner::{
    BirdId, ClaimOwner, FromOwner, OwnerArgument, StoredOwner,
};
use crate::durable::unique_values::participant::{CHANGE_CLAIMS, Change};
use crate::durable::unique_values::{look_up, name};
use crate::engine::bird::SpeciesInfo as _;
use crate::engine::calls::bird_ref::BirdRef;

impl Transaction {
    /// Makes `owner` the only owner of a value, as a `UNIQUE` index would. The same owner may claim it again,
    /// and one release still frees it.
    ///
    /// - `kind` names the set of values, such as `"e-mail"`, in 1 to 64 bytes.
    /// - `value` is text of any length, an integer, a UUID, or a tuple such as `(tenant, &slug)`. Its serialized
    ///   text counts, so `7` equals `"7"`, but `"Ada"` differs from `"ada"`. A value that is or contains `None`
    ///   claims nothing, like SQL's `NULL`.
    /// - `owner` is a durable bird, as in `&user`, which then takes part in the transaction. Its claims are freed
    ///   when it is deleted or erased, but not when it is stopped. A bird owns at most 256.
    ///
    /// The owner can also be an id, which is stored as text of up to 255 bytes. Only a release frees such a claim.
    /// An id or a name counts as the same owner as the bird that has it. So to hand existing claims over to their
    /// birds, pass the bird in place of its id, and claim each value again. If two species share a kind and have
    /// equal ids, first check whose values these ids own: the first bird to claim one gets it.
    ///
    /// Each value counts as one of the transaction's birds. Flock keeps only its SHA-256 hash, in that bird's name.
    /// Whoever sees the name can still check a guess.
    ///
    /// # Existing values
    /// A value is protected only once it is claimed. To replace another mechanism, such as a bird for each value:
    ///
    /// 1. Deploy a build that also releases old values. Otherwise the next deploy could leave claims behind.
    /// 2. Deploy one that also claims new values.
    /// 3. For each owner, run a transaction that reads its value and claims it.
    /// 4. Remove the old mechanism.
    ///
    /// # Errors
    /// After [`Taken`], the transaction must end with an `Err`. To choose among several values, ask
    /// [`owner_of`](Self::owner_of) first.
    pub async fn claim(
        &self,
        kind: &'static str,
        value: impl Serialize,
        owner: impl ClaimOwner,
    ) -> Result<(), Taken> {
        self.change_claim(kind, None::<&str>, value, owner).await
    }

    /// [Claims](Self::claim) `new`, and [releases](Self::release) `old`. They may be equal, and either may be an
    /// `Option`. To swap the values of two owners, release both first.
    ///
    /// # Errors
    /// As for `claim`.
    pub async fn change_claim(
        &self,
        kind: &'static str,
        old: impl Serialize,
        new: impl Serialize,
        owner: impl ClaimOwner,
    ) -> Result<(), Taken> {
        let owner = self.or_fail(checked_owner(owner)).await;
        let old = self.or_fail(bird_of(self, kind, old)).await;
        let new = self.or_fail(bird_of(self, kind, new)).await;
        if let Some(new) = &new {
            take(self, new, &owner).await.map_err(|()| Taken::new(kind))?;
        }
        if let Some(old) = old.filter(|old| Some(old) != new.as_ref())
            && !free(self, &old, &owner).await
        {
            warn_of_unclaimed(self, kind);
        }
        Ok(())
    }

    /// Frees a value if `owner` has [claimed](Self::claim) it, and returns whether it had.
    ///
    /// Restoring a bird doesn't change its claims. [`claims_of`](crate::Flock::claims_of) finds those of an owner.
    /// An operator can also free a known value. Each number below is a length in bytes:
    ///
    /// ```sh
    /// hash=$(printf %s 6:e-mail 15:ada@example.com | sha256sum | cut -c-64)
    /// flockctl delete "flock.claim.1.e-mail.$hash"
    /// ```
    pub async fn release(
        &self,
        kind: &'static str,
        value: impl Serialize,
        owner: impl ClaimOwner,
    ) -> bool {
        let owner = self.or_fail(checked_owner(owner)).await;
        let Some(claim) = self.or_fail(bird_of(self, kind, value)).await else { return false };
        free(self, &claim, &owner).await
    }

    /// Returns who has [claimed](Self::claim) a value, as [`Flock::owner_of`](crate::Flock::owner_of) does.
    /// Nobody else can claim or release it until the transaction ends. An owner that the transaction doesn't hold
    /// can still be deleted. A deletion in this transaction shows only after its commit.
    ///
    /// If the owner is no `T`, `run` fails with [`CallError::NotDecodable`].
    pub async fn owner_of<T: FromOwner>(
        &self,
        kind: &'static str,
        value: impl Serialize,
    ) -> Option<T> {
        let claim = self.or_fail(bird_of(self, kind, value)).await?;
        let owner = StoredOwner::new(self.call(claim.owner()).await?);
        if !is_valid(self, claim.name(), &owner).await {
            return None;
        }
        // A `T` need not be `Send`, so it must not be alive at an await.
        let why = match owner.read_as(kind, self.plane()) {
            Ok(owner) => return owner,
            Err(why) => why,
        };
        self.or_fail::<()>(Err(CallError::NotDecodable(why))).await;
        None
    }
}

/// This and `free` return boxed futures, so that they are compiled once, and not again in each user's program.
fn take<'a>(
    tx: &'a Transaction,
    claim: &'a BirdRef<ClaimBird>,
    owner: &'a OwnerArgument,
) -> BoxFuture<'a, Result<(), ()>> {
    Box::pin(async move {
        let text = match owner {
            OwnerArgument::Text(text) => text.clone(),
            OwnerArgument::Bird(target, bird) => add_to_list(tx, target, bird, claim.name()).await,
        };
        let current = tx.call(claim.owner()).await.filter(|current| *current != text);
        if let Some(current) = current.map(StoredOwner::new) {
            let is_valid = is_valid(tx, claim.name(), &current).await;
            if is_valid && current.bird.is_some() && owner.matches(&current) {
                return Ok(());
            }
            // A bird takes over the claim of its own id.
            if !is_valid || owner.matches(&current) {
                tx.call(claim.release(current.text)).await;
            }
        }
        tx.call(claim.take(text)).await
    })
}

fn free<'a>(
    tx: &'a Transaction,
    claim: &'a BirdRef<ClaimBird>,
    owner: &'a OwnerArgument,
) -> BoxFuture<'a, bool> {
    Box::pin(async move {
        let text = match owner {
            OwnerArgument::Text(text) => Some(text.clone()),
            OwnerArgument::Bird(target, bird) => {
                change_list(tx, target, bird, &Change::Remove { claim: claim.name().clone() }).await
            }
        };
        if let Some(text) = text
            && tx.call(claim.release(text)).await
        {
            return true;
        }
        let Some(current) = tx.call(claim.owner()).await.map(StoredOwner::new) else {
            return false;
        };
        owner.matches(&current)
            && is_valid(tx, claim.name(), &current).await
            && tx.call(claim.release(current.text)).await
    })
}

/// Adds the claim to its owner's list. Returns the text that the claim must store as its owner.
async fn add_to_list(tx: &Transaction, target: &Target, bird: &BirdId, claim: &BirdName) -> String {
    let proposed = bird.write(tx.storage().random());
    let change = Change::Add { claim: claim.clone(), owner: proposed.clone() };
    let text = change_list(tx, target, bird, &change).await.unwrap_or(proposed);
    lock(tx.new_claims()).push((claim.clone(), text.clone()));
    text
}

async fn change_list(
    tx: &Transaction,
    target: &Target,
    bird: &BirdId,
    change: &Change,
) -> Option<String> {
    tx.call_built_in(target, bird.species, CHANGE_CLAIMS, change).await
}

async fn is_valid(tx: &Transaction, claim: &BirdName, owner: &StoredOwner) -> bool {
    let is_new = |(name, text): &(BirdName, String)| name == claim && *text == owner.text;
    if owner.bird.is_none() || lock(tx.new_claims()).iter().any(is_new) {
        return true;
    }
    // This reads the store, which lacks the uncommitted claims of earlier transactions in the same round.
    scope::note_query();
    let storage = tx.storage().clone();
    let claim = claim.clone();
    let owner = StoredOwner::new(owner.text.clone());
    let (answer, answered) = oneshot::channel();
    // The caller's runtime may have no timers.
    let read = async move { drop(answer.send(look_up::is_valid(&storage, &claim, &owner).await)) };
    tx.plane().spawn(read);
    let is_valid = match answered.await {
        Ok(Ok(is_valid)) => Ok(is_valid),
        Ok(Err(RequestError::Store(cause))) => {
            Err(CallError::NotStored { reason: cause.to_string() })
        }
        Ok(Err(error)) => Err(CallError::NotDecodable(error.to_string())),
        Err(_) => Err(CallError::Leaving),
    };
    tx.or_fail(is_valid).await
}

fn checked_owner(owner: impl ClaimOwner) -> Result<OwnerArgument, CallError> {
    Ok(owner.to_owner().checked()?)
}

fn bird_of(
    tx: &Transaction,
    kind: &str,
    value: impl Serialize,
) -> Result<Option<BirdRef<ClaimBird>>, CallError> {
    let Some(name) = name::of(kind, value)? else { return Ok(None) };
    if has_only_hosts_without_claims(&tx.plane().view()) {
        return Err(TransactionRefusal::NoNestForClaims.into());
    }
    Ok(Some(BirdRef::new(name, Some(tx.plane().clone()))))
}

// With no host at all, the transaction waits for one as usual.
fn has_only_hosts_without_claims(view: &View) -> bool {
    let mut profiles = view.members().iter().map(|member| &member.profile);
    !view.is_durable(SpeciesId::of(ClaimBird::SPECIES))
        && profiles.any(|profile| !profile.durable.is_empty())
}

// This only warns, because the old value may have been stored before the program began to use claims.
fn warn_of_unclaimed(tx: &Transaction, kind: &'static str) {
    if tx.storage().warned.insert(ClaimBird::SPECIES.into(), Pattern::UnclaimedValue { kind }) {
        tracing::warn!(
            kind,
            "`change_claim` has released nothing, because the owner hadn't claimed the old value; \
             pass that exactly as it was claimed"
        );
    }
}
