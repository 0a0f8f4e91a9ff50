//! [`Undelivered`], the message as which one from an outbox returns to its sender.

use actix::Message;
use flock_proto::BirdName;
use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::base::codec;
use crate::durable::outbox::stored::EncodedUndelivered;

/// The message that a bird receives if a message `M` in its [outbox](crate::Stored::send) can't be
/// delivered, or if the receiver's method fails. Write a [method](macro@crate::species) that takes it,
/// or list its `Handler` in [`bird!`](crate::bird!).
///
/// It arrives as a [reminder](crate::Stored::remind) does, so the changes of its handler take effect
/// once.
///
/// | the receiver | the message comes back |
/// |---|---|
/// | doesn't exist, or has another species | at once |
/// | returns an `Err` that [may pass](crate::calls::CallError::TryLater), as when its own outbox is full | after an hour (`Builder::deliver_within`) |
/// | returns any other `Err` from its method, or makes a change that can't be encoded or exceeds a limit | at once |
/// | panics in its method | after three panics in a row |
/// | can't be reached, can't hatch, doesn't accept this type of message, or is grounded after too many crashes | after an hour (`Builder::deliver_within`) |
///
/// These panics don't count as crashes of the receiver. No message comes back during an outage of the
/// store, but the outage counts towards that hour. A stopped sender keeps its returned messages for the
/// next bird of its name, and a deleted one drops them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Undelivered<M> {
    /// The bird that the message was for.
    pub to: BirdName,
    /// The message.
    pub message: M,
    /// If `false`, the receiver hasn't committed the message and never will, so it is safe to undo
    /// what sending it meant. If `true`, nobody knows any more. That happens only to a message that
    /// was sent more than 15 days ago.
    pub may_have_arrived: bool,
    /// The error of the last attempt, as text.
    pub why: String,
}

impl<M> Message for Undelivered<M> {
    type Result = ();
}

impl<M: Serialize + DeserializeOwned> Serialize for Undelivered<M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if codec::is_search::<S>() {
            return serializer.serialize_some(&self.message);
        }
        let message = codec::encode_args("Undelivered", &self.message);
        let to = self.to.clone();
        let why = self.why.clone();
        let message = message.map_err(S::Error::custom)?;
        EncodedUndelivered { to, message, may_have_arrived: self.may_have_arrived, why }
            .serialize(serializer)
    }
}

impl<'de, M: DeserializeOwned> Deserialize<'de> for Undelivered<M> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let EncodedUndelivered { to, message, may_have_arrived, why } =
            EncodedUndelivered::deserialize(deserializer)?;
        let message = codec::decode_embedded(&message).map_err(D::Error::custom)?;
        Ok(Self { to, message, may_have_arrived, why })
    }
}
