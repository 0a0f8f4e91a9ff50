//! The messages of a socket, its close codes and its limits. `docs/internals/sockets.md` specifies them.

use std::borrow::Cow;
use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

use crate::base::error::{CallError, FollowError, ForClient as _, HttpError, LogError};
use crate::web::socket::owner::Owner;

const VERSION: u32 = 1;

pub(super) const MAX_MESSAGE: usize = 64 << 10;

/// How many commands of one socket may lack their acknowledgement.
pub(super) const MAX_PENDING: usize = 32;

/// How deeply the arrays and objects of a command or a signal may be nested.
const MAX_DEPTH: usize = 32;
const MAX_ID: usize = 40;

/// How much of a decoder's error the client gets. It may quote the whole message.
const MAX_PROBLEM_CHARS: usize = 300;

/// A WebSocket's close frame has room for this many bytes of text.
const MAX_REASON: usize = 123;

/// The close code of a client that will connect again.
const WILL_RETURN: u16 = 4000;

/// A message from the client. The body of a command or a signal is decoded later, with [`body`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Hello(Hello),
    Command { id: String, age: Duration },
    Signal,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Hello {
    pub(super) requested_start: LogStart,
    /// A client may leave out both of these.
    pub(super) owner: Option<Owner>,
    pub(super) joins_parts: bool,
}

/// Where the client's history begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogStart {
    /// With this many of the newest items.
    Last(u64),
    /// At a position in the log with this id.
    From { log: u64, position: u64 },
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Sent<T> {
    Hello {
        version: u32,
        last: Option<u64>,
        from: Option<Bookmark>,
        owner: Option<Owner>,
        parts: Option<bool>,
    },
    Command {
        id: String,
        age: u64,
        body: T,
    },
    Signal(T),
}

/// The id is a text, because JavaScript's numbers have only 53 bits.
#[derive(Deserialize)]
struct Bookmark {
    log: String,
    position: u64,
}

impl Bookmark {
    fn log_start(self) -> Result<LogStart, Close> {
        let log = self.log.parse().map_err(|_| Close::violation("the log's id is invalid"))?;
        Ok(LogStart::From { log, position: self.position })
    }
}

impl Request {
    pub(crate) fn decode(text: &[u8]) -> Result<Self, Close> {
        let sent = serde_json::from_slice::<Sent<IgnoredAny>>(text);
        match sent.map_err(|_| Close::violation("the message isn't part of the protocol"))? {
            Sent::Hello { version: VERSION, last, from, owner, parts } => {
                let requested_start =
                    from.map_or(Ok(LogStart::Last(last.unwrap_or(u64::MAX))), Bookmark::log_start)?;
                Ok(Self::Hello(Hello { requested_start, owner, joins_parts: parts == Some(true) }))
            }
            Sent::Hello { .. } => Err(Close::violation("this server speaks only version 1")),
            Sent::Command { id, age, .. } if is_id(&id) => {
                Ok(Self::Command { id, age: Duration::from_millis(age) })
            }
            Sent::Command { .. } => {
                Err(Close::violation("an id has 1 to 40 letters, digits and hyphens"))
            }
            Sent::Signal(_) => Ok(Self::Signal),
        }
    }
}

fn is_id(id: &str) -> bool {
    (1..=MAX_ID).contains(&id.len())
        && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

/// Decodes the body of a command or a signal.
pub(crate) fn body<T: DeserializeOwned>(text: &[u8]) -> Result<T, HttpError> {
    let invalid = |why: &dyn Display| {
        let why: String = why.to_string().chars().take(MAX_PROBLEM_CHARS).collect();
        HttpError::new(400, format!("the message is invalid: {why}"))
    };
    // The protocol's own objects have up to two levels.
    if depth(text) > MAX_DEPTH + 2 {
        return Err(invalid(&format_args!("it is nested more than {MAX_DEPTH} levels deep")));
    }
    match serde_json::from_slice(text).map_err(|why| invalid(&why))? {
        Sent::Command { body, .. } | Sent::Signal(body) => Ok(body),
        Sent::Hello { .. } => Err(invalid(&"it has no body")),
    }
}

/// How deeply the arrays and objects of valid JSON are nested.
fn depth(json: &[u8]) -> usize {
    let mut depth = 0_usize;
    let mut deepest = 0;
    let mut is_in_text = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match (byte, is_in_text) {
            (b'"', _) => is_in_text = !is_in_text,
            (b'\\', true) => _ = bytes.next(),
            (b'[' | b'{', false) => depth += 1,
            (b']' | b'}', false) => depth = depth.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    deepest
}

/// A message for the client, with a user's value `T`. The functions `start` and `ack` write the other two messages.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Message<'a, T = ()> {
    Event(&'a T),
    Presence(&'a T),
    Log { id: String, position: u64, trimmed: bool },
    Item { position: u64, value: &'a T },
    Signal { user: &'a str, value: &'a T },
    Owner(String),
    Part { text: &'a str, last: bool },
    Problem(String),
    Alive {},
    Close { code: u16, reason: &'a str },
}

impl<T: Serialize> Message<'_, T> {
    pub(super) fn json(&self) -> Result<Bytes, CallError> {
        json(self)
    }
}

pub(super) fn json<T: Serialize>(value: &T) -> Result<Bytes, CallError> {
    serde_json::to_vec(value)
        .map(Bytes::from)
        .map_err(|why| CallError::NotEncodable(format!("a socket's message isn't JSON: {why}")))
}

pub(super) fn start(snapshot: &[u8], present: &[u8]) -> Bytes {
    [br#"{"start":{"snapshot":"#, snapshot, br#","present":"#, present, b"}}"].concat().into()
}

/// The id needs no escapes, because [`is_id`] has accepted it.
pub(super) fn ack(id: &str, outcome: Result<Bytes, HttpError>) -> Bytes {
    let (kind, value) = match outcome {
        Ok(answer) => ("ok", answer),
        Err(error) => {
            let error = serde_json::json!({ "status": error.status(), "text": error.to_string() });
            ("error", error.to_string().into())
        }
    };
    [format!(r#"{{"ack":{{"id":"{id}","{kind}":"#).as_bytes(), &value, b"}}"].concat().into()
}

/// Why the server closes a socket.
#[derive(Debug)]
pub(crate) struct Close {
    pub(super) code: Code,
    reason: Cow<'static, str>,
    /// Whether the client has closed the socket, and doesn't plan to return.
    pub(super) has_left_for_good: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub(super) enum Code {
    ClientLeft = 1000,
    Failure = 1011,
    Restart = 1012,
    TryAgain = 1013,
    Silent = 4408,
    // After the others, the client doesn't connect again.
    Violation = 4400,
    Refused = 4403,
    Gone = 4404,
    OtherUser = 4409,
}

impl Close {
    pub(super) const CLIENT_LEFT: Self = Self::new(Code::ClientLeft, "");
    pub(super) const FAILURE: Self = Self::new(Code::Failure, "internal error");
    pub(super) const OTHER_USER: Self = Self::new(Code::OtherUser, "another user has logged in");
    pub(super) const RESTART: Self = Self::new(Code::Restart, "the server restarts");
    pub(super) const SILENT: Self = Self::new(Code::Silent, "the client is silent or too slow");
    pub(super) const TRY_AGAIN: Self = Self::new(Code::TryAgain, "unavailable; try again later");
    pub(super) const UNREADABLE: Self = Self::violation("a message is a text of up to 64 KiB");

    const fn new(code: Code, reason: &'static str) -> Self {
        Self { code, reason: Cow::Borrowed(reason), has_left_for_good: false }
    }

    pub(super) const fn violation(reason: &'static str) -> Self {
        Self::new(Code::Violation, reason)
    }

    /// For the client's close frame.
    pub(super) fn by_client(code: Option<u16>) -> Self {
        Self { has_left_for_good: code != Some(WILL_RETURN), ..Self::CLIENT_LEFT }
    }

    /// Whether the bird takes nothing more from this client.
    pub(super) const fn is_refusal(&self) -> bool {
        matches!(self.code, Code::Refused | Code::Gone)
    }

    pub(super) fn reason(&self) -> &str {
        &self.reason[..self.reason.floor_char_boundary(MAX_REASON)]
    }

    fn of(error: &HttpError) -> Self {
        let code = match error.status() {
            400 => Code::Violation,
            403 => Code::Refused,
            404 => Code::Gone,
            503 | 504 => Code::TryAgain,
            _ => Code::Failure,
        };
        Self { code, reason: error.to_string().into(), has_left_for_good: false }
    }
}

impl From<FollowError> for Close {
    fn from(error: FollowError) -> Self {
        match error {
            FollowError::Call(CallError::Leaving) => Self::RESTART,
            // These come to all followers at once, and the nest logs their cause.
            FollowError::Call(error) if error.for_client().status() > 500 => Self::TRY_AGAIN,
            error => Self::of(&error.reported()),
        }
    }
}

impl From<CallError> for Close {
    fn from(error: CallError) -> Self {
        FollowError::Call(error).into()
    }
}

impl From<LogError> for Close {
    fn from(error: LogError) -> Self {
        Self::of(&error.reported())
    }
}
