//! Why a transaction is refused.

use flock_proto::Shown;
use serde::{Deserialize, Serialize};

/// Why Flock has refused a [transaction](crate::transactions), or a call within one. The transaction has changed
/// nothing.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum TransactionRefusal {
    /// The transaction has called this durable bird, or cast to it, without `tx.call`.
    #[error("a plain call to {} can't be part of the transaction; write `tx.call(bird.method(…))`, or make the call before `run`", Shown(.0))]
    PlainCall(Box<str>),
    /// The transaction has called [`abandon`](crate::transactions::Transaction::abandon).
    #[error(
        "the transaction has called `abandon`; retry the request with the same idempotency key"
    )]
    Abandoned,
    /// This bird belongs to another flock than the transaction's first bird.
    #[error("the bird {} is in another flock; call it from a job instead", Shown(.0))]
    OtherFlock(Box<str>),
    /// A transaction was begun within another.
    #[error("transactions can't be nested; pass the outer `tx` to the inner code")]
    Nested,
    /// This message has a hand-written handler, which may take several turns and can't be undone.
    #[error("a transaction can't run the hand-written handler of {}; turn the handler into a method of `#[species]`", Shown(.0))]
    NotAMethod(Box<str>),
    /// A method of this bird has returned `Err`, and the transaction has made another call or returned `Ok`.
    #[error("a method of {} has returned `Err`, which undoes the whole transaction; return the error with `?`, or let the method return something like `Ok(false)`. To see whether a unique value is free, use `tx.owner_of`", Shown(.0))]
    IgnoredError(Box<str>),
    /// The transaction has returned `Ok` while a call was under way, or has passed on a call that was sent already.
    #[error(
        "a call of the transaction wasn't awaited properly; await each call exactly once and to its end, as \
         `tx.call(bird.method(…)).await`"
    )]
    UnawaitedCall,
    /// A method has stopped this bird's actor, which can't be undone.
    #[error("the bird {} can't call `ctx.stop()` in a transaction; use `Stored::delete`", Shown(.0))]
    Stopped(Box<str>),
    /// This bird was called after it had deleted itself.
    #[error("the bird {} has deleted itself in this transaction; make the deleting call the last call to this bird", Shown(.0))]
    Deleted(Box<str>),
    /// A method has changed this bird in a [`read_transaction`](crate::transactions::Transact::read_transaction).
    #[error("a `read_transaction` can't change the bird {}; use `transaction` with an idempotency key", Shown(.0))]
    ReadOnly(Box<str>),
    /// The transaction names or calls more than 128 birds.
    #[error("a transaction can have at most 128 birds; split the transaction, or use the outbox")]
    TooManyBirds,
    /// The transaction makes more than 1,024 calls.
    #[error("a transaction can make at most 1,024 calls; do more work in each method")]
    TooManyCalls,
    /// The transaction's messages have more than 4 MiB, or its birds' states and changes do.
    #[error(
        "a transaction can send at most 4 MiB, and write at most 4 MiB including its birds' states; split the \
         transaction, or move data into a `StoredMap`"
    )]
    TooLarge,
    /// The transaction's closure and methods have taken 2 s in each of two attempts. The time that they wait for Flock
    /// doesn't count.
    #[error(
        "the transaction's closure and methods have kept its birds locked for 2 s; do slow work before the \
         transaction, or in a job that one of its methods starts"
    )]
    TooSlow,
    /// A job is retried after half the [lifetime of idempotency keys](crate::Builder::keep_keys_for), and the store has
    /// no record of the transaction's key.
    #[error(
        "the job is so old that its transaction's idempotency key may have expired; check whether an earlier \
         attempt has taken effect"
    )]
    KeyTooOld,
    /// The calling nest has no store, or one without [`TRANSACTIONS`](crate::store::Capabilities::TRANSACTIONS).
    /// Or a bird has views, and the calling nest's database user lacks the rights for them.
    #[error("transactions are unavailable: {}", Shown(.0))]
    StoreLacks(Box<str>),
    /// The transaction has made a request that changes this durable bird, such as `Flock::delete`.
    #[error("a request that changes the bird {} can't be undone with the transaction; make the request before or after `run`, or use `tx.call` and a method, which may call `Stored::delete`", Shown(.0))]
    Request(Box<str>),
    /// This bird has awaited a transaction that names or calls it, in `hatch` or in a future of its actor.
    #[error("the bird {} can't await a transaction that locks this same bird; run the transaction in a job", Shown(.0))]
    OwnBird(Box<str>),
    /// The kind of a claim (a unique constraint), such as `e-mail`, is invalid.
    #[error(
        "the kind of a claim (a unique constraint) must have 1 to 64 bytes, and no control characters"
    )]
    BadClaimKind,
    /// The value of a claim has an unsupported type.
    #[error(
        "a unique value must be text, an integer, or a tuple or `Option` of these; claim each item of a list by \
         itself, and pass a struct's fields as a tuple"
    )]
    BadClaimValue,
    /// The owner of a claim is empty or too long, or begins with `flock.bird.1:`.
    #[error(
        "the owner of a claim (a unique constraint) must be a bird, or an id of 1 to 255 bytes"
    )]
    BadClaimOwner,
    /// All nests with durable species have a species of their own named `flock.claim`, and so keep no claims.
    #[error(
        "no nest can keep claims (unique constraints); rename your species `flock.claim`, because Flock needs that \
         name"
    )]
    NoNestForClaims,
    /// The transaction has used `Flock::owner_of`.
    #[error("`flock.owner_of` can't be part of the transaction; write `tx.owner_of`")]
    PlainLookUp,
}

/// Another owner has [claimed](crate::transactions::Transaction::claim) the value.
///
/// `?` converts this error into an [`HttpError`](crate::web::HttpError) with the status 409. In your own enum, give the
/// error a variant such as `Taken(#[from] Taken)`.
// It doesn't convert into `MethodError`, whose status is 500.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
#[error("this {} is taken", Shown(.kind))]
pub struct Taken {
    kind: Box<str>,
}

impl Taken {
    pub(crate) fn new(kind: &str) -> Self {
        Self { kind: kind.into() }
    }

    /// The kind of the value, such as `e-mail`.
    pub fn kind(&self) -> &str {
        &self.kind
    }
}
