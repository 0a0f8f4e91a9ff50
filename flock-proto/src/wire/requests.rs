//! Requests to start, stop or revive a bird, and their answers. A request goes to the nest that
//! owns the bird's name. Requests and answers are batched into frames.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::registry::Delta;
use crate::wire::walk::without_preallocation;
use crate::{Arguments, BirdName, Dot, Hlc, NestId, SpeciesId};

/// The body of [`Frame::Requests`](super::Frame::Requests), which sends users' requests to the nest
/// that owns the names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requests {
    /// The nest whose users made the requests.
    pub origin: NestId,
    /// How many times the requests were forwarded by nests that don't own the names.
    pub hops: u8,
    /// Acknowledges that `origin` has the receiver's registry operations up to this sequence
    /// number. 0 if the requests were forwarded.
    pub known: u64,
    /// The id of the oldest request of `origin` that is still unanswered. The receiver ignores
    /// delayed copies of requests with lower ids.
    pub oldest: u64,
    /// The requests in the order in which they were made.
    #[serde(deserialize_with = "without_preallocation")]
    pub requests: Vec<Request>,
}

/// One request of a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The request's id on the nest that made it. Later requests have greater ids.
    pub id: u64,
    /// The name of the bird that the request concerns.
    pub name: BirdName,
    /// The requested action.
    pub action: Action,
    /// An idempotency key, the same for each retry. A start request stores its key in the new
    /// bird's registry record, so that a retry doesn't start the bird again.
    pub token: u64,
    /// Whether this is a retry. The first answer may have been lost.
    pub again: bool,
    /// The request's remaining timeout.
    pub remaining: Duration,
}

/// The action that a user requests for a bird.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Start a bird.
    Start {
        /// The bird's species.
        species: SpeciesId,
        /// The encoded arguments from which the bird hatches.
        args: Arguments,
        /// Whether the request also succeeds if a bird of this name and species exists.
        or_get: bool,
    },
    /// Stop a bird.
    Stop {
        /// The bird that the receiver may end without a claim, identified by the operation that
        /// started it.
        birth: Option<Dot>,
    },
    /// Revive a grounded bird.
    Revive,
    /// Cancel a start request: stop the bird if that request created it, and ignore copies of the
    /// request that are still in flight.
    Undo {
        /// The id of the start request to cancel.
        start: u64,
        /// The idempotency key of that start request.
        token: u64,
    },
}

/// The body of [`Frame::Claims`](super::Frame::Claims). Asks the requesting nest for the exclusive
/// right to execute its requests, so that a retried request isn't executed twice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claims {
    /// The requests that the sender wants to execute, by the ids that the receiver assigned.
    #[serde(deserialize_with = "without_preallocation")]
    pub ids: Vec<u64>,
    /// The sequence number of this message.
    pub number: u64,
    /// For a stop, the bird that the sender would end. `None` if the name is free.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub birth: Option<Dot>,
}

/// The body of [`Frame::Claimed`](super::Frame::Claimed), which says which requests the receiver
/// may execute.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claimed {
    /// Ids of requests that the receiver may execute immediately. From now on, only the receiver
    /// may answer them, unless it delegates a request to another nest.
    #[serde(deserialize_with = "without_preallocation")]
    pub granted: Vec<u64>,
    /// Ids of requests that have already been answered or have timed out. The receiver drops these
    /// requests.
    #[serde(deserialize_with = "without_preallocation")]
    pub closed: Vec<u64>,
    /// For each request in `granted`: when it was made, by the sender's clock.
    #[serde(deserialize_with = "without_preallocation")]
    pub made: Vec<Hlc>,
    /// The requests in `granted` that no nest has executed, unless it has listed them as
    /// [`Executed`].
    #[serde(
        default,
        deserialize_with = "without_preallocation",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub fully_tracked: Vec<u64>,
    /// The requests in `granted` that were granted before. Even their first copies count as
    /// retries.
    #[serde(
        default,
        deserialize_with = "without_preallocation",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub regranted: Vec<u64>,
    /// The stops in `granted` that have also found another bird than `birth`, or a free name.
    #[serde(
        default,
        deserialize_with = "without_preallocation",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub retargeted: Vec<u64>,
    /// The number of the `Claims` message that this message answers.
    pub number: u64,
    /// The bird that the `Claims` message has named. A granted stop may end no other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub birth: Option<Dot>,
}

/// The body of [`Frame::Responses`](super::Frame::Responses), the answers to users' requests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Responses {
    /// The answers to several requests.
    #[serde(deserialize_with = "without_preallocation")]
    pub responses: Vec<Response>,
    /// The registry operations that resulted from the requests. They travel with the answers, so
    /// that each operation is stored on two nests before a user sees its answer.
    pub delta: Option<Delta>,
}

/// The answer to one request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Response {
    /// The request's id on the nest that made it.
    pub id: u64,
    /// The result of the request.
    pub outcome: Outcome,
    /// The receiver must have this registry operation before it accepts the answer.
    pub op: Option<Dot>,
    /// Whether the sender answers on behalf of another nest. That nest had the exclusive right to
    /// execute the request, and passed it on with `Frame::Delegated`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub delegated: bool,
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The bird runs.
    Started {
        /// Whether the request created the bird.
        fresh: bool,
    },
    /// A bird of this name already exists.
    AlreadyExists {
        /// The existing bird's species.
        species: SpeciesId,
    },
    /// The bird's first hatch failed.
    HatchFailed {
        /// The error that the bird's code returned.
        reason: String,
    },
    /// The owner of the name wasn't built with the species.
    UnknownSpecies,
    /// The bird has ended, and its name is free.
    Stopped,
    /// No bird of this name exists.
    NoSuchBird,
    /// The bird is no longer grounded.
    Revived,
    /// The bird isn't grounded.
    NotGrounded,
    /// The nest that owns the name has no quorum.
    NoQuorum,
    /// No nest has the species and the labels that the bird needs.
    NoEligibleNest,
}

/// The body of [`Frame::Delegated`](super::Frame::Delegated). The sender has registered a new bird.
/// The receiver must hatch it and answer the start request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delegated {
    /// The nest whose user made the request.
    pub origin: NestId,
    /// The start request, without the bird's arguments.
    pub request: Request,
    /// The registry operation that started the bird. The operation itself is sent separately, and
    /// arrives after this frame.
    pub birth: Dot,
    /// Whether `origin` had granted the sender the exclusive right to execute the request.
    pub claimed: bool,
}

/// A start or stop request that was executed. Sent in a [`SealPart`](super::SealPart), so that the
/// name's next owner doesn't execute a retry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Executed {
    /// The nest whose user made the request.
    pub origin: NestId,
    /// The request's id on that nest.
    pub id: u64,
    /// The name of the bird.
    pub name: BirdName,
    /// For a start, the registry operation that started the bird. `None` for a stop.
    pub birth: Option<Dot>,
    /// Whether the bird of a start is known to have hatched.
    pub hatched: bool,
}

/// Maximum encoded size of a request or answer in bytes, not counting its strings and arguments.
const REST: usize = 160;

impl Request {
    /// An upper bound of the request's encoded size in bytes.
    pub fn size(&self) -> usize {
        self.name.as_str().len() + self.action.size() + REST
    }
}

impl Action {
    /// The size of the arguments that the user gave, in bytes.
    pub const fn size(&self) -> usize {
        match self {
            Self::Start { args, .. } => args.size(),
            Self::Stop { .. } | Self::Revive | Self::Undo { .. } => 0,
        }
    }
}

impl Response {
    /// An upper bound of the answer's encoded size in bytes.
    pub fn size(&self) -> usize {
        match &self.outcome {
            Outcome::HatchFailed { reason } => reason.len() + REST,
            _ => REST,
        }
    }
}

/// A call that starts its bird if the bird doesn't exist yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FirstCall {
    /// The bird's name.
    pub name: BirdName,
    /// The species that the caller expects.
    pub species: SpeciesId,
    /// The bird's encoded start arguments, derived from its name.
    pub args: Arguments,
    /// The calling nest's [last timestamp](crate::Nest::last_stamp) when the call was made.
    pub made: Hlc,
}

#[cfg(test)]
mod tests {
    use crate::wire::requests::*;
    use crate::wire::{Frame, HEADER, Header};
    use crate::{Hlc, NameError};

    fn encode(frame: &Frame) -> bytes::Bytes {
        let header = Header { hops: 0, stamp: Hlc(1), author: NestId(2), dest: NestId(3) };
        frame.encode(header)
    }

    fn batch(requests: Vec<Request>) -> Frame {
        let origin = NestId(2);
        Frame::Requests(Requests { origin, hops: 0, known: 1, oldest: 4, requests })
    }

    #[test]
    fn frames_of_requests_have_their_fixed_encoding_and_decode_again() -> Result<(), NameError> {
        let action = Action::Undo { start: 5, token: 6 };
        let name = BirdName::new("robin")?;
        let remaining = Duration::from_secs(7);
        let request = Request { id: 8, name, action, token: 9, again: true, remaining };
        let frame = batch(vec![request]);
        let bytes = encode(&frame);
        let golden = [
            &b"\x85\xa6origin\x02\xa4hops\x00\xa5known\x01\xa6oldest\x04\xa8requests\x91"[..],
            b"\x86\xa2id\x08\xa4name\xa5robin\xa6action\x81\xa4Undo\x82\xa5start\x05\xa5token\x06",
            b"\xa5token\x09\xa5again\xc3\xa9remaining\x82\xa4secs\x07\xa5nanos\x00",
        ];
        assert_eq!((bytes[1], &bytes[HEADER..]), (42, &golden.concat()[..]));
        assert_eq!(Frame::decode(&bytes), Ok(frame));

        let frame = Frame::Claims(Claims { number: 1, ids: vec![8], birth: None });
        let bytes = encode(&frame);
        assert_eq!((bytes[1], &bytes[HEADER..]), (44, &b"\x82\xa3ids\x91\x08\xa6number\x01"[..]));
        assert_eq!(Frame::decode(&bytes), Ok(frame));

        let frame = Frame::Claimed(Claimed {
            number: 1,
            granted: vec![8],
            closed: vec![9],
            made: vec![Hlc(7)],
            fully_tracked: Vec::new(),
            regranted: Vec::new(),
            retargeted: Vec::new(),
            birth: None,
        });
        let bytes = encode(&frame);
        let golden = b"\x84\xa7granted\x91\x08\xa6closed\x91\x09\xa4made\x91\x07\xa6number\x01";
        assert_eq!((bytes[1], &bytes[HEADER..]), (45, &golden[..]));
        assert_eq!(Frame::decode(&bytes), Ok(frame));

        let op = Some(Dot { origin: NestId(3), seq: 2 });
        let response = Response { delegated: false, id: 8, outcome: Outcome::Stopped, op };
        let frame = Frame::Responses(Responses { responses: vec![response], delta: None });
        let bytes = encode(&frame);
        let golden = [
            &b"\x82\xa9responses\x91\x83\xa2id\x08\xa7outcome\xa7Stopped"[..],
            b"\xa2op\x82\xa6origin\x03\xa3seq\x02\xa5delta\xc0",
        ];
        assert_eq!((bytes[1], &bytes[HEADER..]), (43, &golden.concat()[..]));
        assert_eq!(Frame::decode(&bytes), Ok(frame));
        Ok(())
    }

    #[test]
    fn no_request_or_answer_is_larger_than_its_size_says() -> Result<(), NameError> {
        let most = u64::MAX;
        let actions = [
            Action::Start {
                species: SpeciesId(most),
                args: bytes::Bytes::from(vec![7; 70_000]).into(),
                or_get: true,
            },
            Action::Stop { birth: Some(Dot { origin: NestId(most), seq: most }) },
            Action::Revive,
            Action::Undo { start: most, token: most },
        ];
        let name = BirdName::new(&"x".repeat(255))?;
        let remaining = Duration::new(most, 999_999_999);
        let empty = encode(&batch(Vec::new())).len();
        for action in actions {
            let name = name.clone();
            let one = Request { id: most, name, action, token: most, again: true, remaining };
            let size = one.size();
            assert!(encode(&batch(vec![one])).len() - empty <= size);
        }
        let species = SpeciesId(most);
        let reason = "y".repeat(5000);
        let outcomes = [Outcome::AlreadyExists { species }, Outcome::HatchFailed { reason }];
        let frame = |responses| Frame::Responses(Responses { responses, delta: None });
        let empty = encode(&frame(Vec::new())).len();
        for outcome in outcomes {
            let op = Some(Dot { origin: NestId(most), seq: most });
            let one = Response { delegated: false, id: most, outcome, op };
            let size = one.size();
            assert!(encode(&frame(vec![one])).len() - empty <= size);
        }
        Ok(())
    }
}
