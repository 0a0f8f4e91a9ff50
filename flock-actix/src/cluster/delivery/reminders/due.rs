//! [`Due`], the message of a reminder that carries a value and may fail.

use std::any::TypeId;
use std::fmt;
use std::time::{Duration, SystemTime};

use actix::Message;
use bytes::Bytes;
use flock_proto::MAX_REMINDER_VALUE;
use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::base::codec;
use crate::base::error::RequestError;
use crate::base::error::amounts::check_size;
use crate::cluster::delivery::species::Species;

/// The message that a bird receives when a reminder with a value of type `T` is due. Write a
/// [method](macro@crate::species) that takes it, or list its `Handler` in [`bird!`](crate::bird!).
///
/// If the handler returns an error, the reminder fires again after 1 s. The pause doubles with each
/// further error, up to 10 minutes. An error undoes the turn of a method, but not that of a
/// hand-written handler.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Due<T> {
    /// The name that the bird gave the reminder.
    pub name: String,
    /// When the reminder was due. The time stays the same if the delivery is retried.
    pub due: SystemTime,
    /// The period, if the reminder repeats.
    pub every: Option<Duration>,
    /// 1, plus the number of errors that the handler has returned for this firing.
    pub attempt: u32,
    /// The value that the reminder was set with.
    pub value: T,
}

impl<T: 'static> Message for Due<T> {
    type Result = Result<(), Retry>;
}

/// The error that makes a [`Due`] reminder fire again. `?` converts any error or text into it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retry(String);

impl Retry {
    /// Returns the text of the error.
    pub fn reason(&self) -> &str {
        &self.0
    }
}

// `Retry` itself must not implement `Display`, or this impl would overlap with `From<T> for T`.
impl<E: fmt::Display> From<E> for Retry {
    fn from(error: E) -> Self {
        Self(format!("{error:#}"))
    }
}

/// A [`Due`] whose value is still encoded. Both have the same encoding, so a nest can make the
/// message without knowing the value's type.
#[derive(Serialize, Deserialize)]
pub(crate) struct EncodedDue {
    pub(crate) name: String,
    pub(crate) due: SystemTime,
    pub(crate) every: Option<Duration>,
    pub(crate) attempt: u32,
    pub(crate) value: Bytes,
}

impl<T: Serialize + DeserializeOwned> Serialize for Due<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { name, due, every, attempt, value } = self;
        if codec::is_search::<S>() {
            return serializer.serialize_some(value);
        }
        let value = codec::encode_args("Due", value).map_err(S::Error::custom)?;
        EncodedDue { name: name.clone(), due: *due, every: *every, attempt: *attempt, value }
            .serialize(serializer)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Due<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let EncodedDue { name, due, every, attempt, value } =
            EncodedDue::deserialize(deserializer)?;
        let value = codec::decode_embedded(&value).map_err(D::Error::custom)?;
        Ok(Self { name, due, every, attempt, value })
    }
}

/// Encodes the value of a reminder for a bird of this species. Also returns the wire name of the
/// message that delivers it.
pub(crate) fn encode_value<T: Serialize + DeserializeOwned + 'static>(
    species: &Species,
    value: &T,
) -> Result<(&'static str, Bytes), RequestError> {
    let message = (species.message_of_type)(TypeId::of::<Due<T>>());
    let message = message.ok_or(RequestError::NoReminderHandler)?;
    codec::refuse_versions(value).map_err(RequestError::BadReminderValue)?;
    let value = codec::encode_args(species.name, value);
    let value = value.map_err(RequestError::BadReminderValue)?;
    check_size("it", value.len(), MAX_REMINDER_VALUE).map_err(|why| {
        RequestError::BadReminderValue(format!("{why}; keep it in the bird's state"))
    })?;
    Ok((message, value))
}
