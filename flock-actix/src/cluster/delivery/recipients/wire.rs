//! What nests send to each other for recipients and groups: plain MessagePack, with structs as arrays.
//!
//! The payload of the call [`BATCH`] is a [`Head`], followed by the [`Item`]s. Its answer is an [`Ack`].
//! `groups/wire.rs` has the parts that only groups use.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{BirdName, MessageId, NestId, NestName};
use serde::{Deserialize, Serialize};

use crate::base::error::CallError;
use crate::cluster::delivery::recipients::endpoints::Terms;
use crate::cluster::delivery::recipients::groups::wire::{
    BYTES_PER_CALL, Broadcast, Calls, GroupQuestion,
};

pub(crate) const BATCH: MessageId = MessageId::of("flock.recipients");

/// The maximum number of items in a batch.
pub(super) const MAX_ITEMS: usize = 2048;

/// A batch of errors must fit into a frame, and the text of a panic has any length.
const MAX_ERROR_TEXT: usize = 1024;

/// Roughly the memory that a waiting message needs beside its encoded bytes.
pub(crate) const OVERHEAD: usize = 128;

/// The names of groups follow the rules for those of birds.
pub(crate) type GroupName = BirdName;

/// A process, and a number that it uses only once. It identifies an actor, a member, a call, a batch or a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Id(pub(super) NestId, pub(super) u64);

/// A recipient within a user's value. The flag says whether it was connected when it was encoded.
///
/// Only a recipient that follows a bird has the fourth element, and its others mean nothing.
/// These bytes must stay, because a receipt stores the answer of a keyed call, and the digest of its message.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Address(
    pub(crate) NestName,
    pub(crate) Id,
    pub(crate) bool,
    #[serde(default, skip_serializing_if = "Option::is_none")] pub(crate) Option<BirdTarget>,
);

/// A bird's name, the hashes of the wire names of its species and of a message, and whether it is durable.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct BirdTarget(pub(crate) BirdName, pub(crate) u64, pub(crate) u64, pub(crate) bool);

impl Address {
    pub(crate) fn of_bird(bird: BirdTarget) -> Self {
        let nest = NestName::new("-").expect("the name is valid");
        Self(nest, Id(NestId(0), 0), true, Some(bird))
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) from: NestName,
    pub(super) to: NestName,
    pub(super) batch: Id,
    /// The incarnation that the batch was first sent to. If that was another process, it may have handled the batch.
    pub(super) first_receiver: NestId,
}

/// The batch is handled, and its answers go through the queue with this id. If the id changes, the receiver has
/// restarted or has given the sender up, and so has forgotten the earlier calls and watches.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Ack(pub(super) Id);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Item {
    Cast(Target, Bytes),
    Call(Id, Question),
    Answer(Id, Outcome),
    /// Asks for an `Ended` when this actor has ended.
    Watch(Id),
    Ended(Id),
    Broadcast(#[serde(with = "shared")] Arc<Broadcast>),
    Calls(Box<Calls>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Target {
    Actor(Id),
    Member(GroupName, Id),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Question {
    /// A user's message.
    Message(Target, Bytes, Terms),
    Group(GroupQuestion),
}

pub(crate) type Outcome = Result<Bytes, Failure>;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Failure {
    /// The target doesn't exist, so the message wasn't handled.
    Gone,
    /// The code and the text of a [`CallError`].
    Error(u8, String),
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        let text = error.text();
        Self::Error(error.code(), text[..text.floor_char_boundary(MAX_ERROR_TEXT)].into())
    }
}

impl Item {
    /// The size of the user's value. `None` for the small items that even a full queue takes.
    pub(super) fn payload(&self) -> Option<usize> {
        match self {
            Self::Cast(_, value)
            | Self::Call(_, Question::Message(_, value, _))
            | Self::Answer(_, Ok(value)) => Some(value.len()),
            Self::Broadcast(broadcast) => Some(broadcast.message.len()),
            Self::Calls(calls) => Some(calls.message.len() + calls.members.len() * BYTES_PER_CALL),
            Self::Call(_, Question::Group(question)) => Some(question.size()),
            Self::Answer(_, Err(_)) | Self::Watch(_) | Self::Ended(_) => None,
        }
    }

    /// The ids of the item's calls, in ascending order.
    pub(super) fn calls(&self) -> impl Iterator<Item = Id> {
        let (one, many) = match self {
            Self::Call(call, _) => (Some(*call), &[][..]),
            Self::Calls(calls) => (None, &calls.members[..]),
            _ => (None, &[][..]),
        };
        one.into_iter().chain(many.iter().map(|(call, _)| *call))
    }

    /// The time that the item's calls have left, if they have a deadline.
    pub(super) fn within_mut(&mut self) -> Option<&mut Duration> {
        match self {
            Self::Call(_, Question::Message(_, _, Terms::Within(within))) => Some(within),
            Self::Calls(calls) => Some(&mut calls.within),
            _ => None,
        }
    }

    pub(super) fn size(&self) -> usize {
        match self {
            Self::Answer(_, Err(Failure::Error(_, text))) => OVERHEAD + text.len(),
            _ => OVERHEAD + self.payload().unwrap_or(0),
        }
    }
}

pub(super) fn encode(value: &impl Serialize) -> Bytes {
    let mut bytes = Vec::new();
    append(&mut bytes, value);
    bytes.into()
}

pub(super) fn encode_batch(head: &Head, items: &[Item]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(OVERHEAD + items.iter().map(Item::size).sum::<usize>());
    append(&mut bytes, head);
    for item in items {
        append(&mut bytes, item);
    }
    bytes
}

fn append(bytes: &mut Vec<u8>, value: &impl Serialize) {
    rmp_serde::encode::write(bytes, value).expect("these types have only plain data");
}

/// `None` if the bytes are invalid.
pub(super) fn decode_batch(bytes: &[u8]) -> Option<(Head, Vec<Item>)> {
    let mut rest = rmp_serde::Deserializer::new(bytes);
    let head = Head::deserialize(&mut rest).ok()?;
    let mut items = Vec::new();
    while !rest.get_ref().is_empty() && items.len() < MAX_ITEMS {
        items.push(Item::deserialize(&mut rest).ok()?);
    }
    rest.get_ref().is_empty().then_some((head, items))
}

/// Encodes an `Arc` as its content.
mod shared {
    use std::sync::Arc;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(super) fn serialize<T: Serialize, S: Serializer>(
        value: &Arc<T>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        T::serialize(value, to)
    }

    pub(super) fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Arc<T>, D::Error> {
        T::deserialize(from).map(Arc::new)
    }
}

#[cfg(test)]
mod tests {
    use crate::base::codec;
    use crate::cluster::delivery::recipients::groups::message_types::MessageType;
    use crate::cluster::delivery::recipients::wire::*;

    const ID: Id = Id(NestId(1), 2);

    fn head() -> Head {
        let [from, to] = ["a", "b"].map(|name| NestName::new(name).unwrap());
        Head { from, to, batch: ID, first_receiver: NestId(3) }
    }

    #[test]
    fn a_batch_keeps_its_bytes() {
        let group = GroupName::new("g").unwrap();
        let member = Target::Member(group.clone(), ID);
        let (message_type, message) = (MessageType::new(["Ban"]), Bytes::from("m"));
        let within = Duration::from_secs(5);
        let members = GroupQuestion::Members(group.clone(), message_type.clone());
        let broadcast =
            Broadcast { id: ID, group: group.clone(), message_type, message: message.clone() };
        let items = vec![
            Item::Cast(Target::Actor(ID), "m".into()),
            Item::Broadcast(broadcast.into()),
            Item::Calls(Calls { group, members: vec![(ID, ID)], message, within }.into()),
            Item::Call(ID, Question::Message(member, "m".into(), Terms::Within(within))),
            Item::Call(ID, Question::Group(members)),
            Item::Answer(ID, Err(Failure::Gone)),
            Item::Watch(ID),
            Item::Ended(ID),
        ];
        let bytes = b"\x94\xa1a\xa1b\x92\x01\x02\x03\
            \x81\xa4Cast\x92\x81\xa5Actor\x92\x01\x02\xc4\x01m\
            \x81\xa9Broadcast\x94\x92\x01\x02\xa1g\xc4\x03Ban\xc4\x01m\
            \x81\xa5Calls\x94\xa1g\x91\x92\x92\x01\x02\x92\x01\x02\xc4\x01m\x92\x05\x00\
            \x81\xa4Call\x92\x92\x01\x02\x81\xa7Message\x93\x81\xa6Member\x92\xa1g\x92\x01\x02\xc4\x01m\
            \x81\xa6Within\x92\x05\x00\
            \x81\xa4Call\x92\x92\x01\x02\x81\xa5Group\x81\xa7Members\x92\xa1g\xc4\x03Ban\
            \x81\xa6Answer\x92\x92\x01\x02\x81\xa3Err\xa4Gone\
            \x81\xa5Watch\x92\x01\x02\
            \x81\xa5Ended\x92\x01\x02";
        assert_eq!(encode_batch(&head(), &items), bytes);
        assert_eq!(decode_batch(bytes), Some((head(), items)));
    }

    #[test]
    fn an_address_keeps_its_bytes() {
        let bytes = |address: &Address| codec::encode_for("", address).unwrap().0.to_vec();
        let of_actor = bytes(&Address(head().from, ID, true, None));
        let of_bird =
            bytes(&Address::of_bird(BirdTarget(BirdName::new("b").unwrap(), 4, 5, false)));
        assert_eq!(of_actor, b"\xc1\x02\x93\xa1a\x92\x01\x02\xc3");
        assert_eq!(of_bird, b"\xc1\x02\x94\xa1-\x92\x00\x00\xc3\x94\xa1b\x04\x05\xc2");
    }

    #[test]
    fn a_forged_length_and_too_many_items_are_invalid() {
        let mut forged = encode_batch(&head(), &[]);
        forged.extend(b"\x81\xa4Cast\x92\x81\xa5Actor\x92\x01\x02\xc6\xff\xff\xff\xff");
        assert_eq!(decode_batch(&forged), None);
        let items: Vec<_> = (0..=MAX_ITEMS).map(|_| Item::Watch(ID)).collect();
        assert!(decode_batch(&encode_batch(&head(), &items[1..])).is_some());
        assert!(decode_batch(&encode_batch(&head(), &items)).is_none());
    }
}
