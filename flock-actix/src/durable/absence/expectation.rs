//! What a bird knows about one user whom it expects, and the reminder that stores it.
//! `docs/internals/formats.md` specifies that format. Times and spans are in microseconds.

use std::any::TypeId;

use bytes::Bytes;
use flock_proto::BirdName;
use serde::{Deserialize, Serialize};

use crate::base::codec;
use crate::cluster::delivery::reminders::due::Due;
use crate::durable::absence::notices::{Absent, Returned};
use crate::durable::format::time::{LAST_TIME, system_time};
use crate::durable::reminders::stored::{StoredReminder, Value};
use crate::engine::feeds::wire::MAX_USER;

/// Precedes the user in the reminder's name.
const PREFIX: &str = "flock.expected.";

/// Stands in place of a wire name, and ends with the format. No handler has this name, so a build that
/// doesn't know it passes the reminder to no method.
const MESSAGE: &str = "flock.expectation.1";

/// How often the row is due while a user is present. Nothing else wakes a bird that has died together with
/// its followers. Each time costs a commit.
pub(super) const CHECK_EVERY: i64 = 30_000_000;

pub(crate) struct Expectation {
    pub(super) name: BirdName,
    pub(super) patience: i64,
    pub(super) phase: Phase,
    pub(super) due: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Phase {
    /// The reminder only wakes the bird. The tracker replaces it before it fires.
    Present,
    /// The reminder brings `Absent`.
    Missing {
        /// Whether the bird has already got an `Absent` that no `Returned` has followed.
        was_absent: bool,
        /// How often the user has got more time.
        extensions: u8,
    },
    /// The reminder is never due, because the user's return wakes the bird.
    Absent,
    /// The reminder brings `Returned`.
    Returned,
}

/// The reminder's value.
#[derive(Serialize, Deserialize)]
struct Payload {
    patience: i64,
    phase: Phase,
}

/// `None` if no user can have this name.
pub(super) fn reminder_name(user: &str) -> Option<BirdName> {
    let name = (1..=MAX_USER).contains(&user.len()).then(|| [PREFIX, user].concat())?;
    BirdName::new(name.as_str()).ok()
}

impl Expectation {
    pub(super) const fn new(name: BirdName, patience: i64, now: i64) -> Self {
        let phase = Phase::Missing { was_absent: false, extensions: 0 };
        Self { name, patience, phase, due: now.saturating_add(patience) }
    }

    pub(crate) fn is_in(reminder: &StoredReminder) -> bool {
        reminder.value.as_ref().is_some_and(|value| value.message == MESSAGE)
    }

    /// `None` for any other reminder. An unreadable one then fails for lack of a handler.
    pub(crate) fn of(reminder: &StoredReminder) -> Option<Self> {
        let value = reminder.value.as_ref().filter(|value| value.message == MESSAGE)?;
        let Payload { patience, phase } = codec::decode(&value.bytes).ok()?;
        Some(Self { name: reminder.name.clone(), patience, phase, due: reminder.due })
    }

    pub(super) fn into_reminder(self) -> StoredReminder {
        let Self { name, patience, phase, due } = self;
        let value = Value { message: MESSAGE.into(), bytes: encode(&Payload { patience, phase }) };
        StoredReminder::new(name, system_time(due.min(LAST_TIME)).into(), Some(value), 0)
    }

    pub(super) fn user(&self) -> &str {
        self.name.as_str().strip_prefix(PREFIX).unwrap_or_default()
    }

    pub(super) fn enter(self, phase: Phase, due: i64) -> Self {
        Self { phase, due, ..self }
    }

    /// The time of a user who is away begins anew.
    pub(super) fn with_patience(mut self, patience: i64, now: i64) -> Self {
        self.patience = patience;
        let was_absent = match self.phase {
            Phase::Present => return self,
            Phase::Missing { was_absent, .. } => was_absent,
            Phase::Absent | Phase::Returned => true,
        };
        self.enter(Phase::Missing { was_absent, extensions: 0 }, now.saturating_add(patience))
    }

    /// The message that the bird gets when the reminder fires.
    pub(crate) fn notice(
        &self,
        wire_name: impl FnOnce(TypeId) -> Option<&'static str>,
    ) -> Result<Value, String> {
        let user = self.user().to_owned();
        let (shown, of, bytes) = match self.phase {
            Phase::Returned => {
                ("Returned", TypeId::of::<Due<Returned>>(), encode(&Returned { user }))
            }
            _ => ("Absent", TypeId::of::<Due<Absent>>(), encode(&Absent { user })),
        };
        let message = wire_name(of).ok_or_else(|| {
            format!("the bird expects a user, but has no method that takes `Due<{shown}>`; add one, or drop this reminder")
        })?;
        Ok(Value { message: message.into(), bytes })
    }

    /// What follows the reminder once the bird has handled its notice.
    pub(crate) fn after_notice(self, now: i64) -> StoredReminder {
        let next = match self.phase {
            Phase::Returned => self.enter(Phase::Present, now.saturating_add(CHECK_EVERY)),
            _ => self.enter(Phase::Absent, LAST_TIME),
        };
        next.into_reminder()
    }
}

fn encode(value: &dyn codec::Value) -> Bytes {
    codec::encode_args(MESSAGE, value).expect("numbers and text can be encoded")
}
