//! What nests send to each other about groups.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;
use serde::{Deserialize, Serialize};

use crate::cluster::delivery::recipients::endpoints::Terms;
use crate::cluster::delivery::recipients::groups::message_types::MessageType;
use crate::cluster::delivery::recipients::wire::{GroupName, Id, Item, Question, Target};

/// The most bytes that [`Calls`] needs for each member.
pub(crate) const BYTES_PER_CALL: usize = 40;

/// A frame has room for this much, and for `MIN_ROOM` beside the largest message.
const MAX_CALLS_BYTES: usize = 16 << 20;
const MIN_ROOM: usize = 48 << 10;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Broadcast {
    /// Grows with each broadcast of a process, and is the same for all nests.
    pub(crate) id: Id,
    pub(crate) group: GroupName,
    pub(crate) message_type: MessageType,
    pub(crate) message: Bytes,
}

/// One message for several members of a nest. Each call gets its own answer.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Calls {
    pub(crate) group: GroupName,
    /// The id of each call, and its member.
    pub(crate) members: Vec<(Id, Id)>,
    pub(crate) message: Bytes,
    pub(crate) within: Duration,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum GroupQuestion {
    /// The answer is a list of [`Listing`].
    Members(GroupName, MessageType),
    /// Asks for the end of an earlier membership of the bird. The answer is the last broadcast of each process that
    /// the bird has got through it: a list of [`Id`], which is empty if there was no such membership.
    TakeOver(BirdMembership),
    /// The answer follows all earlier broadcasts of the asked nest. It is true if the bird has a rival there, which
    /// gets the broadcasts itself.
    Flush(BirdMembership),
}

/// The membership of one instance of a bird.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct BirdMembership {
    pub(crate) bird: BirdName,
    pub(crate) group: GroupName,
    pub(crate) message_type: MessageType,
    /// The instance's fencing token, which grows with each move.
    pub(crate) fence: u64,
}

/// A member in the list of its nest.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Listing {
    pub(crate) id: Id,
    pub(crate) bird: Option<BirdName>,
    /// `None` for a plain actor.
    pub(crate) method: Option<BirdMethod>,
    pub(crate) presence: Presence,
}

/// The hashes of the wire names of a bird's species and of its message.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct BirdMethod {
    pub(crate) species: u64,
    pub(crate) message: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Presence {
    Here,
    /// The bird runs here, but its previous nest may still list it.
    Arriving,
    /// The bird restarts or moves, or its nest is leaving. Only its name reaches it.
    Away,
}

impl GroupQuestion {
    /// The bytes of its names.
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Members(group, message_type) => group.as_str().len() + message_type.size(),
            Self::TakeOver(of) | Self::Flush(of) => {
                of.bird.as_str().len() + of.group.as_str().len() + of.message_type.size()
            }
        }
    }
}

impl Calls {
    /// How many members fit into a frame beside this message.
    pub(crate) fn room_beside(message: &[u8]) -> usize {
        MAX_CALLS_BYTES.saturating_sub(message.len()).max(MIN_ROOM) / BYTES_PER_CALL
    }

    pub(crate) fn into_single_calls(self) -> impl Iterator<Item = Item> {
        let Self { group, members, message, within } = self;
        members.into_iter().map(move |(call, member)| {
            let to = Target::Member(group.clone(), member);
            Item::Call(call, Question::Message(to, message.clone(), Terms::Within(within)))
        })
    }
}

#[cfg(test)]
mod tests {
    use flock_proto::NestId;

    use crate::cluster::delivery::recipients::groups::wire::*;
    use crate::cluster::delivery::recipients::wire::encode;

    const ID: Id = Id(NestId(1), 2);

    fn name(text: &str) -> BirdName {
        BirdName::new(text).unwrap()
    }

    fn ban() -> MessageType {
        MessageType::new(["Ban", "Block"])
    }

    #[test]
    fn questions_and_lists_keep_their_bytes() {
        let of_bird =
            BirdMembership { bird: name("b"), group: name("g"), message_type: ban(), fence: 7 };
        let questions = [
            GroupQuestion::Members(name("g"), ban()),
            GroupQuestion::TakeOver(of_bird.clone()),
            GroupQuestion::Flush(of_bird),
        ];
        let bytes = b"\x93\x81\xa7Members\x92\xa1g\xc4\x09Ban\nBlock\
            \x81\xa8TakeOver\x94\xa1b\xa1g\xc4\x09Ban\nBlock\x07\
            \x81\xa5Flush\x94\xa1b\xa1g\xc4\x09Ban\nBlock\x07";
        assert_eq!(encode(&questions), bytes[..]);
        let method = Some(BirdMethod { species: 4, message: 5 });
        let listing = Listing { id: ID, bird: Some(name("b")), method, presence: Presence::Away };
        let bytes = b"\x93\x94\x92\x01\x02\xa1b\x92\x04\x05\xa4Away\xa4Here\xa8Arriving";
        assert_eq!(encode(&(listing, Presence::Here, Presence::Arriving)), bytes[..]);
    }
}
