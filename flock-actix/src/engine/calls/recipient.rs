//! A reference to a bird of any species that accepts a certain message.

use std::fmt;
use std::future::Future;
use std::hash::{Hash, Hasher};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use flock_proto::{BirdName, SpeciesId};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::base::error::CallError;
use crate::cluster::delivery::recipients::wire::BirdTarget;
use crate::cluster::delivery::send::Target;
use crate::cluster::delivery::{DataPlane, decode};
use crate::engine::bird::{Hears, Wire};
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::calls::request::{Deferred, Reply, Unsent};
use crate::engine::calls::untyped_bird::{BirdAddress, HexHash, UntypedBird};

/// A reference to a bird of any species that accepts the message `M`. It is to [`BirdRef`] what
/// actix's `Recipient` is to `Addr`. Get one from [`BirdRef::recipient`].
///
/// Like a `BirdRef`, it can be sent to other nests and stored, and two are equal if their birds have the same name. The
/// metrics count the calls through a decoded one under `(other)`, and these calls aren't
/// [shed](crate::Builder::shed_after). For code that needs actix's own type, convert it
/// [into a `Recipient`](crate::recipient#a-recipient-that-follows-its-bird).
pub struct BirdRecipient<M: Wire>(Arc<dyn RecipientTarget<M>>);

trait RecipientTarget<M: Wire>: Send + Sync {
    fn to(&self) -> &Target;
    fn address(&self) -> BirdAddress;
    fn call(
        &self,
        message: M,
        deadline: Option<Duration>,
        waker: Option<&Waker>,
    ) -> Reply<M::Result>;
    fn cast(&self, message: M);
}

impl<B: Hears<M>, M: Wire> RecipientTarget<M> for BirdRef<B> {
    fn to(&self) -> &Target {
        &self.to
    }

    fn address(&self) -> BirdAddress {
        BirdAddress::V1 {
            bird: self.to.name().clone(),
            species: HexHash(SpeciesId::of(B::SPECIES).0),
            message: HexHash(B::ID.0),
            durable: B::DURABLE,
        }
    }

    fn call(
        &self,
        message: M,
        deadline: Option<Duration>,
        waker: Option<&Waker>,
    ) -> Reply<M::Result> {
        Unsent { deadline, ..Unsent::new(self.clone(), message) }.send(waker)
    }

    fn cast(&self, message: M) {
        self.do_send(message);
    }
}

impl<M: Wire> RecipientTarget<M> for UntypedBird {
    fn to(&self) -> &Target {
        &self.to
    }

    fn address(&self) -> BirdAddress {
        self.address.clone()
    }

    fn call(
        &self,
        message: M,
        deadline: Option<Duration>,
        waker: Option<&Waker>,
    ) -> Reply<M::Result> {
        // The reply doesn't know the waker before it is polled.
        waker.into_iter().for_each(Waker::wake_by_ref);
        self.try_call(&message, deadline).unwrap_or_else(Reply::failed)
    }

    fn cast(&self, message: M) {
        self.do_send(&message);
    }
}

impl<M: Wire> BirdRecipient<M> {
    pub(crate) fn new<B: Hears<M>>(bird: BirdRef<B>) -> Self {
        Self(Arc::new(bird))
    }

    pub(crate) fn of_target(target: BirdTarget, home: Arc<DataPlane>) -> Self {
        let BirdTarget(bird, species, message, durable) = target;
        let address =
            BirdAddress::V1 { bird, species: HexHash(species), message: HexHash(message), durable };
        Self(Arc::new(UntypedBird::new(address, Some(home))))
    }

    pub(crate) fn target(&self) -> BirdTarget {
        let BirdAddress::V1 { bird, species, message, durable } = self.0.address();
        BirdTarget(bird, species.0, message.0, durable)
    }

    pub(crate) fn home(&self) -> Option<&Arc<DataPlane>> {
        self.0.to().home()
    }

    pub(crate) fn untyped(&self, plane: &Arc<DataPlane>) -> UntypedBird {
        UntypedBird::new(self.0.address(), Some(plane.clone()))
    }

    /// Returns the bird's name.
    pub fn name(&self) -> &BirdName {
        self.0.to().name()
    }

    /// Sends a message to the bird and waits for the answer, as [`BirdRef::send`] does.
    ///
    /// # Errors
    /// Each [`CallError`](crate::calls::CallError) says whether the bird may have handled the call.
    pub fn send(&self, message: M) -> RecipientRequest<M> {
        RecipientRequest { call: Deferred::Unsent(Some((self.clone(), message))), deadline: None }
    }

    /// Sends a message without waiting for an answer, as [`BirdRef::do_send`] does.
    pub fn do_send(&self, message: M) {
        self.0.cast(message);
    }
}

impl<M: Wire> Clone for BirdRecipient<M> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<M: Wire> fmt::Debug for BirdRecipient<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BirdRecipient({:?})", self.0.to().name().as_str())
    }
}

impl<M: Wire> PartialEq for BirdRecipient<M> {
    fn eq(&self, other: &Self) -> bool {
        self.name() == other.name()
    }
}

impl<M: Wire> Eq for BirdRecipient<M> {}

impl<M: Wire> Hash for BirdRecipient<M> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name().hash(state);
    }
}

impl<M: Wire> Serialize for BirdRecipient<M> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.0.address().serialize(to)
    }
}

impl<'de, M: Wire> Deserialize<'de> for BirdRecipient<M> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Self(Arc::new(UntypedBird::new(BirdAddress::deserialize(from)?, decode::binding()))))
    }
}

/// A call that hasn't been sent yet, made by [`BirdRecipient::send`]. Await it.
#[must_use = "a call is made when it is awaited"]
pub struct RecipientRequest<M: Wire> {
    call: Deferred<(BirdRecipient<M>, M), M::Result>,
    deadline: Option<Duration>,
}

impl<M: Wire> RecipientRequest<M> {
    /// Sets how long to wait for the answer, as [`Outgoing::deadline`](crate::calls::Outgoing::deadline) does.
    pub fn deadline(self, within: Duration) -> Self {
        Self { deadline: Some(within), ..self }
    }

    /// Sends the message now, and returns a future for the answer.
    pub fn at_once(self) -> Reply<M::Result> {
        self.call.at_once(|(to, message)| to.0.call(message, self.deadline, None))
    }
}

// No field is pinned: the message is moved out when it is sent, and `Reply` is `Unpin`.
impl<M: Wire> Unpin for RecipientRequest<M> {}

impl<M: Wire> Future for RecipientRequest<M> {
    type Output = Result<M::Result, CallError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { call, deadline } = self.get_mut();
        call.poll(cx, |(to, message), waker| to.0.call(message, *deadline, Some(waker)))
    }
}

impl<M: Wire> fmt::Debug for RecipientRequest<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecipientRequest").finish_non_exhaustive()
    }
}
