//! New variants, fields and types, and the traits that the new types implement.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use actix::Message;
use flock_actix::{
    Awake, BirdName, CallError, Cause, CheckpointError, Counters, Event, Gone, HatchWhy, Health,
    KeepAwake, NestInfo, NestName, Problem, Remind, Reminder, Reminders, RequestError, ReviveAll,
    StartError, Whereabouts,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::is;

implement!(Gone => Copy, Default, Eq, Hash, Error);
implement!(Health, Problem => Clone, Debug, Eq);
implement!(Problem => Display);
implement!(Reminder => Clone, Debug, Eq, Message, Serialize, DeserializeOwned);
implement!(Awake, KeepAwake, Reminders => Clone, Debug);
implement!(Remind, ReviveAll => IntoFuture, Debug);
implement!(Remind, Reminders, ReviveAll => Send, Sync, Unpin);
implement!(Awake, Gone, Health, KeepAwake, Problem, Reminder => Send, Sync, Unpin, UnwindSafe, RefUnwindSafe);

/// Constructs each new variant, which checks the names and types of all its fields.
fn variants(text: fn() -> String, bird: fn() -> BirdName, nest: fn() -> NestName) {
    let _ = (Cause::Idle, HatchWhy::Wake, CheckpointError::NoOtherZone);
    let _ =
        [CallError::NotHatched { reason: text() }, CallError::OldNests, CallError::NoEligibleNest];
    let _ = [
        RequestError::NoEligibleNest,
        RequestError::BadLabel(text()),
        RequestError::OldNests,
        RequestError::TooManyReminders,
        RequestError::NoReminderHandler,
    ];
    let _ = [
        StartError::TooFewNests { up: 1_u32, missing: vec![nest()] },
        StartError::BadSeed { seed: text(), why: "why" },
        StartError::NotJoined { seeds: BTreeMap::from([(text(), text())]) },
        StartError::BadLabel(text()),
        StartError::MissingSpecies("room"),
        #[cfg(feature = "http")]
        StartError::BadToken,
    ];
    #[cfg(feature = "noise")]
    let _ = flock_actix::KeyError::Misread("why");
    let _ = [
        Event::HatchesFail { species: text(), bird: bird(), reason: text() },
        Event::HatchesWork { species: text() },
        Event::NoEligibleNest(bird()),
        Event::NotSaved { bird: bird(), why: text() },
        Event::ReminderNotHeard(bird()),
        Event::OldNest(nest()),
        Event::Outnumbered { up: 1_u32, missing: vec![nest()] },
    ];
    let _ = [
        Problem::ShutDown,
        Problem::Stuck,
        Problem::Joining,
        Problem::Leaving,
        Problem::Alone { seeds: vec![(text(), text())] },
        Problem::CutOff(vec![nest()]),
        Problem::NoQuorum,
        Problem::UnknownSpecies,
        Problem::NoEligibleNest { birds: 1_usize },
        Problem::HatchesFail { species: "room", birds: 1_usize },
        Problem::Blocked { by: text(), time: Duration::ZERO },
    ];
}

fn fields(health: Health, bird: Whereabouts, nest: NestInfo, counters: Counters) {
    let Health { alive, ready, problems, .. } = health;
    let _: (bool, bool, Vec<Problem>) = (alive, ready, problems);
    let _: (Option<String>, Vec<String>) = (bird.retrying, bird.labels);
    let _: (Option<String>, Vec<String>) = (nest.zone, nest.labels);
    is::<[u64; 2]>([counters.lost_answers, counters.idle_ends]);
}
