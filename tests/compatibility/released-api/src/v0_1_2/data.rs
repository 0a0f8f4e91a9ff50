//! New variants, fields and types, and the traits that the new types implement.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use flock_actix::store::{
    Bytes, Changes, DueQuery, ListedBird, ListedNest, MARKER_LIFE, NestRow, Receipt, Row, SLOTS,
    Status, StoreError, StoreErrorKind, StoreSource, WakeUp, Write,
};
use flock_actix::{
    BirdName, CallError, Due, DurableCall, Ending, Event, FollowError, HatchWhy, NestName,
    OldState, OutboxError, Problem, PublishError, RequestError, Retry, Schedule, Settings,
    SettingsError, StartError, Stored, StoredMap, Undelivered,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

implement!(Ending, Status, StoreErrorKind => Copy, Debug, Eq, Hash, Send, Sync);
implement!(Schedule => Copy, Debug, Eq, Send, Sync);
implement!(FollowError, OutboxError, PublishError, SettingsError, StoreError => Clone, Eq, Error, Send, Sync);
implement!(FollowError => From<CallError>, Serialize);
implement!(Due<u8>, Retry, Undelivered<u8> => Clone, Debug, Eq, Serialize, DeserializeOwned, Send, Sync);
implement!(Changes, DueQuery, ListedBird, ListedNest, NestRow, Receipt, Row, WakeUp, Write => Clone, Debug, Eq, Send, Sync);
implement!(Changes, Settings => Default);
implement!(WakeUp => Ord);
implement!(Settings, StoreSource => Clone, Debug, Send, Sync);
implement!(Settings => Serialize, DeserializeOwned);
implement!(DurableCall<u8>, OldState, Stored<u8>, StoredMap<u8, u8> => Debug, Unpin);

/// Constructs each new variant, which checks the names and types of all its fields.
fn errors(text: fn() -> String, bird: BirdName) {
    let store = || StoreError::new(StoreErrorKind::Unavailable, "why");
    let _ =
        [StoreErrorKind::OutcomeUnknown, StoreErrorKind::Misconfigured, StoreErrorKind::Corrupt]
            .map(|kind| StoreError::new(kind, text()));
    let _ = [StartError::NoStore("account"), StartError::Store(store())];
    let _ = [
        RequestError::BadReminderValue(text()),
        RequestError::NoStore,
        RequestError::Store(store()),
    ];
    let _ = [
        CallError::NotStored { reason: text() },
        CallError::KeyReused,
        CallError::Unfinished,
        CallError::BadKey,
    ];
    let _ = [
        OutboxError::FullFor(bird),
        OutboxError::Full,
        OutboxError::NotEncodable(text()),
        OutboxError::NoReturnHandler("Deposit"),
    ];
    let _ = [
        FollowError::Stopped,
        FollowError::Call(CallError::TimedOut),
        FollowError::NoFeed,
        FollowError::OldNest,
        FollowError::TooManyFollowers { most: 1_usize },
        FollowError::TooManyPresent,
        FollowError::BadPresence(text()),
    ];
    let _ = [
        PublishError::TooLarge { bytes: 2_usize, most: 1_usize },
        PublishError::NotEncodable(text()),
    ];
}

fn events(text: fn() -> String, bird: fn() -> BirdName, nest: fn() -> NestName) {
    let _ = (HatchWhy::Superseded, Problem::StoreFails { why: text() });
    let _ = [
        Ending::Idle,
        Ending::Move,
        Ending::Stop,
        Ending::Shutdown,
        Ending::NoQuorum,
        Ending::Superseded,
    ];
    let _ = [
        Event::MissingLabel {
            species: Some(text()),
            label: text(),
            similar: Some((nest(), text())),
        },
        Event::NotHatched { bird: bird(), reason: text() },
        Event::EndedUnsaved { bird: bird(), why: text() },
        Event::MoveWaits { bird: bird(), calls: text() },
        Event::CallsInterrupted { bird: bird(), calls: text() },
        Event::StoreFails { why: text() },
        Event::StoreWorks,
        Event::Superseded(bird()),
        Event::NotWoken { bird: bird(), why: text() },
        Event::ReminderFailed { bird: bird(), reminder: bird(), why: text() },
        Event::Undelivered { bird: bird(), to: bird(), why: text(), is_returned: true },
        Event::ReminderValuesUnsupported(nest()),
        Event::RemindersLost { count: 1_usize },
        Event::ClockSet { ahead_ms: 1_i64 },
    ];
}

fn problems(problem: Problem) {
    match problem {
        Problem::MissingLabel { species, label, similar, .. } => {
            let _: (Option<String>, String, Option<(NestName, String)>) = (species, label, similar);
        }
        Problem::NotHatched { species, birds, last, reason, .. } => {
            let _: (&'static str, usize, BirdName, String) = (species, birds, last, reason);
        }
        _ => {}
    }
}

/// What the tests of a user's store need, beyond what `own_store` uses.
fn rows(row: Row, key: Bytes, value: Bytes) -> bool {
    let mut write = Write::new(Some(1_i64), row);
    write.changes.entries = BTreeMap::from([(key.clone(), Some(value.clone()))]);
    write.changes.receipts = BTreeMap::from([(key, Receipt { value, life: MARKER_LIFE })]);
    write.changes.is_empty()
}

const fn at_compile_time(
    error: &StoreError,
    after: WakeUp,
) -> (StoreErrorKind, DueQuery, Duration) {
    // Stores keep the slot of each row.
    const { assert!(SLOTS == 256_u16) };
    (error.kind(), DueQuery::new(String::new(), 0..SLOTS, 1_i64, Some(after), 1_usize), MARKER_LIFE)
}
