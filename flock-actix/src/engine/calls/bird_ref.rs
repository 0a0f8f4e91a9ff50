//! [`BirdRef`], a reference to a bird. Its methods that send messages are in `request`.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::marker::PhantomData;
use std::sync::Arc;

use flock_proto::{BirdName, NameError, hash64};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::cluster::delivery::send::Target;
use crate::cluster::delivery::{DataPlane, decode};
use crate::engine::bird::{Hears, Wire};
use crate::engine::calls::recipient::BirdRecipient;

/// A reference to a bird, on whichever nest it runs. It is to a bird what `Addr` is to an actor.
///
/// Get one from [`Flock::start`](crate::Flock::start) or [`Flock::bird`](crate::Flock::bird). It
/// can be part of a message, an answer, or a bird's arguments, and is serialized as the name alone.
/// The receiver's copy is bound to the receiver's flock. If you deserialize a `BirdRef` yourself,
/// it isn't bound to a flock, and its calls fail with
/// [`CallError::Unbound`](crate::CallError::Unbound).
pub struct BirdRef<B> {
    pub(crate) to: Target,
    bird: PhantomData<fn() -> B>,
}

impl<B> BirdRef<B> {
    pub(crate) fn find(name: &str, home: &Arc<DataPlane>) -> Result<Self, NameError> {
        // Names in the bird table have already been validated.
        Ok(match home.table.find(name, hash64(name)) {
            Some(entry) => Self { to: Target::Here(entry), bird: PhantomData },
            None => Self::new(BirdName::new(name)?, Some(home.clone())),
        })
    }

    pub(crate) fn new(name: BirdName, home: Option<Arc<DataPlane>>) -> Self {
        Self { to: Target::new(name, home), bird: PhantomData }
    }

    /// Returns the bird's name.
    pub fn name(&self) -> &BirdName {
        self.to.name()
    }

    /// Whether the reference is bound to a flock. Calls through an unbound reference fail with
    /// [`CallError::Unbound`](crate::CallError::Unbound).
    pub fn is_bound(&self) -> bool {
        self.to.home().is_some()
    }

    /// Returns a reference that can send only the message `M`, with the species type erased.
    pub fn recipient<M: Wire>(&self) -> BirdRecipient<M>
    where
        B: Hears<M>,
    {
        BirdRecipient::new(self.clone())
    }
}

impl<B> Clone for BirdRef<B> {
    fn clone(&self) -> Self {
        Self { to: self.to.clone(), bird: PhantomData }
    }
}

impl<B> fmt::Debug for BirdRef<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BirdRef({:?})", self.name().as_str())
    }
}

impl<B> PartialEq for BirdRef<B> {
    fn eq(&self, other: &Self) -> bool {
        self.name() == other.name()
    }
}

impl<B> Eq for BirdRef<B> {}

impl<B> Hash for BirdRef<B> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name().hash(state);
    }
}

impl<B> Serialize for BirdRef<B> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name().as_str())
    }
}

impl<'de, B> Deserialize<'de> for BirdRef<B> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::new(BirdName::deserialize(deserializer)?, decode::binding()))
    }
}
