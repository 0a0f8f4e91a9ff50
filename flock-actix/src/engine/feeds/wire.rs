//! The messages of feeds between nests. They are payloads of ordinary calls and replies.

use bytes::Bytes;
use flock_proto::{BirdName, Hlc, MessageId, NestId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::base::codec;
use crate::base::error::CallError;
use crate::engine::feeds::record::Record;

/// The call to a bird that begins to follow it: a [`FollowCall`], answered by a [`FollowAnswer`].
pub(crate) const FOLLOW: MessageId = MessageId::of("flock.follow");

/// A [`Pull`], answered by the next [`Batch`], or by `None` if the session is over.
pub(super) const PULL: MessageId = MessageId::of("flock.pull");

/// An [`Unfollow`], answered by `()`.
pub(super) const UNFOLLOW: MessageId = MessageId::of("flock.unfollow");

/// A call to a bird: a [`Locate`], answered by an `Option<u64>`.
pub(crate) const LOCATE: MessageId = MessageId::of("flock.locate");

/// A [`Signal`](super::record::Signal) that the feed passes on to its other followers, answered by `()`.
pub(super) const SIGNAL: MessageId = MessageId::of("flock.signal");

// Size limits in bytes. Events, snapshots and presence values are measured after encoding.
pub(crate) const MAX_EVENT: usize = 1 << 20;
pub(super) const MAX_SNAPSHOT: usize = 4 << 20;
pub(crate) const MAX_USER: usize = 200;
const MAX_PRESENCE_NAME: usize = 255;
const MAX_PRESENCE_VALUE: usize = 1024;

/// Identifies the feed of one instance of a bird.
pub(super) type FeedId = (NestId, u64);

#[derive(Serialize, Deserialize)]
pub(super) struct FollowCall {
    pub(super) bird: BirdName,
    /// The id and the payload of the user's message, whose answer is the snapshot.
    pub(super) message: u64,
    pub(super) body: Bytes,
    pub(super) join_id: u64,
    /// The follower's previous join id, if it had one.
    pub(super) replaces: Option<u64>,
    pub(super) presence: Option<Presence>,
    /// Who was present in the feed that the calling nest has lost.
    pub(super) previous_presence: Option<PreviousPresence>,
    /// Whether the snapshot's type is a map. It then refuses nobody, although its only key may be `Err`.
    pub(super) is_snapshot_a_map: bool,
    /// Set if the follower has a user.
    pub(super) extra_records: Option<ExtraRecords>,
}

/// The id and the payload of the user's message in a [`FOLLOW`].
pub(crate) fn message_of_follower(body: &[u8]) -> Option<(u64, Bytes)> {
    crate::base::codec::decode(body).ok().map(|follow: FollowCall| (follow.message, follow.body))
}

/// Asks for the records beyond events and presence: private events, signals, and the items of a log.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ExtraRecords {
    pub(crate) log: Option<String>,
}

/// A log at the moment of a snapshot. The items from `end` on come as records.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct LogExtent {
    /// Distinguishes the log from that of an earlier bird with the same name.
    pub(crate) id: u64,
    pub(crate) first: u64,
    pub(crate) end: u64,
}

/// A feed that the calling nest has lost, and the list of who was present in it.
pub(super) type PreviousPresence = (FeedId, Record);

/// The name and the value under which a follower is present.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Presence {
    pub(crate) name: String,
    pub(crate) value: Bytes,
    /// When the follower began, in microseconds. A name shows the value of its newest follower.
    pub(crate) since: u64,
}

pub(crate) fn check_presence_size(name: &str, value: &[u8]) -> Result<(), String> {
    match (name.len(), value.len()) {
        (name, _) if !(1..=MAX_PRESENCE_NAME).contains(&name) => {
            Err(format!("its name has {name} bytes, but needs 1 to {MAX_PRESENCE_NAME}"))
        }
        (_, value) if value > MAX_PRESENCE_VALUE => {
            Err(format!("its value has {value} bytes, more than {MAX_PRESENCE_VALUE}"))
        }
        _ => Ok(()),
    }
}

pub(super) type FollowAnswer = Result<Accepted, Refusal>;

#[derive(Serialize, Deserialize)]
pub(super) struct Accepted {
    /// Where to pull the events. `None` if the bird is on the calling nest.
    pub(super) session: Option<Session>,
    /// A stop of the bird after this time must not be undone by the follower's next call.
    pub(super) made: Hlc,
    pub(super) snapshot: Bytes,
    /// `None` if the follower wants no log, or the bird lacks it.
    pub(super) log: Option<LogExtent>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Refusal {
    NotHeard,
    NoFeed,
    TooManyFollowers(usize),
    TooManyPresent,
    BadPresence(String),
    /// The repeated message has panicked.
    Panicked,
    /// Has the snapshot, which is an `Err`.
    Refused(Bytes),
}

/// Identifies a pull server: the nest that has it, and its number there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Session(pub(super) NestId, pub(super) u64);

/// Asks for the batch with this number, and acknowledges the one before.
#[derive(Serialize, Deserialize)]
pub(super) struct Pull(pub(super) Session, pub(super) u64);

/// The next items of some subscriptions.
pub(super) type Batch = Vec<(u64, Vec<Item>)>;

/// What a subscription carries. It begins with `Opened`, and ends with `Closed` or `Stopped`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Item {
    /// The record lists everybody who is present.
    Opened(FeedId, Record),
    /// The events for the follower with this join id begin here.
    Joined(u64),
    /// The followers must follow again.
    Closed,
    /// The bird was stopped.
    Stopped,
    #[serde(rename = "r")]
    Record(Record),
}

impl Item {
    pub(super) const fn is_last(&self) -> bool {
        matches!(self, Self::Closed | Self::Stopped)
    }
}

/// The followers that have ended, each as its subscription and its join id.
#[derive(Serialize, Deserialize)]
pub(super) struct Unfollow(pub(super) Vec<(u64, u64)>);

/// Asks how many records a subscription has been sent, once all events that were published before this call have
/// gone out. The answer is `None` if the bird's instance doesn't have that subscription.
#[derive(Serialize, Deserialize)]
pub(super) struct Locate {
    pub(super) bird: BirdName,
    /// The nest that has numbered the subscription.
    pub(super) nest: NestId,
    pub(super) subscription: u64,
}

pub(super) fn encode<T: Serialize + DeserializeOwned>(message: &T) -> Result<Bytes, CallError> {
    Ok(Bytes::copy_from_slice(&codec::encode_for("a feed", message)?.0))
}

/// Encodes a user's value.
pub(crate) fn encode_value<T: Serialize + DeserializeOwned>(
    species: &str,
    value: &T,
) -> Result<Bytes, CallError> {
    Ok(Bytes::copy_from_slice(&codec::encode_for(species, value)?.0))
}

/// Whether `T` is encoded as a map with any keys. Unlike a `Result`, such a type can be read from an empty map.
pub(crate) fn is_map<T: DeserializeOwned>() -> bool {
    codec::decode::<T>(b"\xc1\x02\x80").is_ok()
}

/// Whether a user's value is the `Err` of a `Result`: a map whose only key is `Err`.
pub(super) fn is_err(value: &[u8]) -> bool {
    without_format(value).starts_with(b"\x81\xa3Err")
}

#[cfg(feature = "ws")]
pub(crate) fn is_ok(value: &[u8]) -> bool {
    without_format(value).starts_with(b"\x81\xa2Ok")
}

fn without_format(value: &[u8]) -> &[u8] {
    value.strip_prefix(b"\xc1\x02").unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use crate::engine::feeds::record::{Change, Content, LogItem, Signal};
    use crate::engine::feeds::wire::*;

    /// The message as JSON, which shows the names and the nesting of its MessagePack.
    fn shown<T: Serialize + DeserializeOwned>(message: &T) -> String {
        let bytes = encode(message).unwrap();
        assert!((0..bytes.len()).all(|cut| codec::decode::<T>(&bytes[..cut]).is_err()));
        serde_json::to_string(&codec::decode::<T>(&bytes).unwrap()).unwrap()
    }

    #[test]
    fn the_messages_keep_their_form() {
        let (session, feed, one) = (Session(NestId(7), 8), (NestId(7), 9), Bytes::from("\x01"));
        let list = Record::list([("ada".into(), one.clone())].into_iter().collect());
        let follow = FollowCall {
            is_snapshot_a_map: false,
            extra_records: None,
            bird: BirdName::new("room").unwrap(),
            message: 2,
            body: one.clone(),
            join_id: 4,
            replaces: Some(3),
            presence: Some(Presence { name: "ada".into(), value: one.clone(), since: 5 }),
            previous_presence: Some((feed, list.clone())),
        };
        let accepted =
            Accepted { session: Some(session), made: Hlc(6), snapshot: one.clone(), log: None };
        let left = Change { left: ["ada".into()].into(), ..Change::default() };
        let records = [Content::Event(one), Content::Presence(left)];
        let [event, change] = records.map(|content| Item::Record(Record::new(content)));
        let items = vec![Item::Opened(feed, list), Item::Joined(4), event, change, Item::Closed];
        let messages = [
            shown(&follow),
            shown(&FollowAnswer::Ok(accepted)),
            shown(&FollowAnswer::Err(Refusal::TooManyFollowers(3))),
            shown(&Pull(session, 0)),
            shown::<Batch>(&vec![(1, items), (2, vec![Item::Stopped])]),
            shown(&Unfollow(vec![(1, 4)])),
        ];
        let expected = [
            r#"{"bird":"room","message":2,"body":[1],"join_id":4,"replaces":3,"presence":{"name":"ada","value":[1],"since":5},"previous_presence":[[7,9],{"p":{"joined":{"ada":[1]},"left":[]}}],"is_snapshot_a_map":false,"extra_records":null}"#,
            r#"{"Ok":{"session":[7,8],"made":6,"snapshot":[1],"log":null}}"#,
            r#"{"Err":{"too_many_followers":3}}"#,
            "[[7,8],0]",
            r#"[[1,[{"opened":[[7,9],{"p":{"joined":{"ada":[1]},"left":[]}}]},{"joined":4},{"r":{"e":[1]}},{"r":{"p":{"joined":{},"left":["ada"]}}},"closed"]],[2,["stopped"]]]"#,
            "[[1,4]]",
        ];
        assert_eq!(messages, expected);
        let refused = FollowAnswer::Err(Refusal::Refused(Bytes::from("\x01")));
        assert_eq!(shown(&refused), r#"{"Err":{"refused":[1]}}"#);
    }

    #[test]
    fn the_messages_of_followers_with_a_user_keep_their_form() {
        let one = Bytes::from("\x01");
        let signal = Signal { from: (1, 4), json: one.clone() };
        let item = LogItem { log: "lines".into(), position: 5, value: Some(one.clone()) };
        let messages = [
            shown(&ExtraRecords { log: Some("lines".into()) }),
            shown(&LogExtent { id: 9, first: 2, end: 5 }),
            shown(&Content::Private { user: "ada".into(), event: one.clone() }),
            shown(&Content::Item(item)),
            shown(&Content::Signal(signal)),
            shown(&Locate {
                bird: BirdName::new("room").unwrap(),
                nest: NestId(7),
                subscription: 1,
            }),
        ];
        let expected = [
            r#"{"log":"lines"}"#,
            r#"{"id":9,"first":2,"end":5}"#,
            r#"{"u":{"user":"ada","event":[1]}}"#,
            r#"{"i":{"log":"lines","position":5,"value":[1]}}"#,
            r#"{"s":{"from":[1,4],"json":[1]}}"#,
            r#"{"bird":"room","nest":7,"subscription":1}"#,
        ];
        assert_eq!(messages, expected);
    }
}
