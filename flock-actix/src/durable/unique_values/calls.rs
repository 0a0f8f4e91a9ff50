//! Claims, releases and looks up unique values.

use std::any::type_name;
use std::fmt::Display;
use std::str::FromStr;

use flock_proto::{SpeciesId, View};
use serde::Serialize;

use crate::bird::SpeciesInfo as _;
use crate::calls::bird_ref::BirdRef;
use crate::durable::storage::warned::Pattern;
use crate::durable::transactions::body::Transaction;
use crate::durable::transactions::scope;
use crate::durable::unique_values::bird::{Claim, ClaimCalls as _};
use crate::durable::unique_values::name;
use crate::error::{CallError, RequestError, Taken, TransactionRefusal};
use crate::flock::Flock;

const MAX_OWNER: usize = 255;

impl Transaction {
    /// Makes `owner` the only owner of a value, as a `UNIQUE` index would. The same owner may claim it again,
    /// and one release still frees it.
    ///
    /// - `kind` names the set of values, such as `"e-mail"`, in 1 to 64 bytes.
    /// - `value` is text of any length, an integer, a UUID, or a tuple such as `(tenant, &slug)`. Its serialized
    ///   text counts, so `7` equals `"7"`, but `"Ada"` differs from `"ada"`. A value that is or contains `None`
    ///   claims nothing, like SQL's `NULL`.
    /// - `owner` is an id, which is stored as text of up to 255 bytes. If several species share a kind, pass
    ///   `bird.name()`.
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
        owner: impl Display,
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
        owner: impl Display,
    ) -> Result<(), Taken> {
        let owner = self.or_fail(write_owner(owner)).await;
        let old = self.or_fail(bird_of(self, kind, old)).await;
        let new = self.or_fail(bird_of(self, kind, new)).await;
        if let Some(new) = &new {
            self.call(new.take(owner.clone())).await.map_err(|()| Taken::new(kind))?;
        }
        if let Some(old) = old.filter(|it| Some(it) != new.as_ref())
            && !self.call(old.release(owner)).await
        {
            warn_of_unclaimed(self, kind);
        }
        Ok(())
    }

    /// Frees a value if `owner` has [claimed](Self::claim) it, and returns whether it had.
    ///
    /// Deleting, erasing or restoring a bird doesn't change its claims. [`Flock::claims_of`] finds them.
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
        owner: impl Display,
    ) -> bool {
        let owner = self.or_fail(write_owner(owner)).await;
        let Some(bird) = self.or_fail(bird_of(self, kind, value)).await else { return false };
        self.call(bird.release(owner)).await
    }

    /// Returns who has [claimed](Self::claim) a value. Nobody else can change that until the transaction ends.
    /// If the owner is no `T`, `run` fails with [`CallError::NotDecodable`].
    pub async fn owner_of<T: FromStr>(
        &self,
        kind: &'static str,
        value: impl Serialize,
    ) -> Option<T> {
        let bird = self.or_fail(bird_of(self, kind, value)).await?;
        let owner = self.call(bird.owner()).await?;
        Some(self.or_fail(read_owner(kind, &owner).map_err(CallError::NotDecodable)).await)
    }
}

impl Flock {
    /// Returns who has [claimed](Transaction::claim) a value, as last committed. This reads the store once, and
    /// writes nothing. Within a transaction, use [`Transaction::owner_of`].
    ///
    /// # Errors
    /// Those of [`stored_state`](Self::stored_state), also if the owner is no `T`.
    /// [`Transaction`](RequestError::Transaction) if the kind or the value is invalid.
    pub async fn owner_of<T: FromStr>(
        &self,
        kind: &'static str,
        value: impl Serialize,
    ) -> Result<Option<T>, RequestError> {
        scope::refuse_in_body(|| TransactionRefusal::PlainLookUp)
            .map_err(RequestError::Transaction)?;
        let name = name::of(kind, value).map_err(RequestError::Transaction)?;
        let Some(name) = name else { return Ok(None) };
        let state = self.stored_state::<Option<String>>(&BirdRef::<Claim>::new(name, None)).await?;
        let owner = state.flatten().map(|it| read_owner(kind, &it));
        owner.transpose().map_err(RequestError::UnreadableState)
    }
}

fn bird_of(
    tx: &Transaction,
    kind: &str,
    value: impl Serialize,
) -> Result<Option<BirdRef<Claim>>, CallError> {
    let Some(name) = name::of(kind, value)? else { return Ok(None) };
    if has_only_older_hosts(&tx.plane().view()) {
        return Err(TransactionRefusal::NoNestForClaims.into());
    }
    Ok(Some(BirdRef::new(name, Some(tx.plane().clone()))))
}

// With no host at all, the transaction waits for one as usual.
fn has_only_older_hosts(view: &View) -> bool {
    let mut profiles = view.members().iter().flat_map(|it| &it.profile);
    !view.is_durable(SpeciesId::of(Claim::SPECIES)) && profiles.any(|it| !it.durable.is_empty())
}

// This only warns, because the old value may have been stored before the program began to use claims.
fn warn_of_unclaimed(tx: &Transaction, kind: &'static str) {
    if tx.storage().warned.insert(Claim::SPECIES.into(), Pattern::UnclaimedValue { kind }) {
        tracing::warn!(
            kind,
            "`change_claim` has released nothing, because the owner hadn't claimed the old value; \
             pass that exactly as it was claimed"
        );
    }
}

fn write_owner(owner: impl Display) -> Result<String, CallError> {
    let text = Some(owner.to_string()).filter(|it| (1..=MAX_OWNER).contains(&it.len()));
    Ok(text.ok_or(TransactionRefusal::BadClaimOwner)?)
}

fn read_owner<T: FromStr>(kind: &str, owner: &str) -> Result<T, String> {
    owner.parse().map_err(|_| {
        let wanted = type_name::<T>();
        format!(
            "the owner of this {kind} is no `{wanted}`; ask for the type that `claim` was given"
        )
    })
}
