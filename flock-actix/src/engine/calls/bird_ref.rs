//! [`BirdRef`], a reference to a bird. Its methods that send messages are in `request`.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use flock_proto::{BirdName, NameError, hash64};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::cluster::delivery::send::Target;
use crate::cluster::delivery::{DataPlane, decode};
use crate::engine::bird::{Hears, Wire};
use crate::engine::calls::recipient::BirdRecipient;
use crate::engine::calls::try_send::TrySend;

/// A reference to a bird, on whichever nest it runs. It is to a bird what `Addr` is to an actor.
///
/// Get one from [`Flock::start`](crate::Flock::start) or [`Flock::bird`](crate::Flock::bird). It
/// can be part of a message, an answer, or a bird's arguments, and is serialized as the name alone.
/// The receiver's copy is bound to the receiver's flock. If you deserialize a `BirdRef` yourself,
/// it isn't bound to a flock, and its calls fail with
/// [`CallError::Unbound`](crate::calls::CallError::Unbound).
pub struct BirdRef<B>(TrySend<B>);

impl<B> BirdRef<B> {
    pub(crate) fn find(name: &str, home: &Arc<DataPlane>) -> Result<Self, NameError> {
        // Names in the bird table have already been validated.
        Ok(match home.table.find(name, hash64(name)) {
            Some(entry) => Self(TrySend::new(Target::Here(entry))),
            None => Self::new(BirdName::new(name)?, Some(home.clone())),
        })
    }

    pub(crate) fn new(name: BirdName, home: Option<Arc<DataPlane>>) -> Self {
        Self(TrySend::new(Target::new(name, home)))
    }

    #[inline(always)]
    pub(crate) fn into_target(self) -> Target {
        self.0.to
    }

    /// Returns the bird's name.
    pub fn name(&self) -> &BirdName {
        self.to.name()
    }

    /// Whether the reference is bound to a flock. Calls through an unbound reference fail with
    /// [`CallError::Unbound`](crate::calls::CallError::Unbound).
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

impl<B> Deref for BirdRef<B> {
    type Target = TrySend<B>;

    #[inline(always)]
    fn deref(&self) -> &TrySend<B> {
        &self.0
    }
}

impl<B> Clone for BirdRef<B> {
    fn clone(&self) -> Self {
        Self(TrySend::new(self.to.clone()))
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
