//! New variants and fields of older types.

use flock_actix::{
    BirdName, CallError, Event, FollowError, NestName, OutboxError, Problem, RequestError,
    StartError,
};

/// Constructs each new variant, which checks the names and types of all its fields.
fn variants(text: fn() -> String, bird: fn() -> BirdName, nest: fn() -> NestName) {
    let _ = (CallError::Erased, FollowError::Refused, OutboxError::OldNest(nest()));
    let _ = [Problem::StoreWentBack, Problem::UnprovenStore(vec![nest()])];
    let _ = [
        RequestError::NoSuchMessage,
        RequestError::MessageReturns(1_u64),
        RequestError::UnreadableState(text()),
        RequestError::StoreLacks(text()),
        RequestError::MessagesLeft(1_usize),
    ];
    let _ = [
        Event::StoreWentBack { bird: bird() },
        Event::NearLimit { bird: bird(), what: "state", used: 1_usize, most: 1_usize },
        Event::HandlerAtRisk { bird: bird(), reminder: bird() },
        Event::ReminderCutOff { bird: bird(), reminder: bird() },
        Event::JobFailed { bird: bird(), job: bird(), why: text() },
        Event::JobGaveUp { bird: bird(), job: bird(), why: text() },
        Event::JobLeft { bird: bird(), job: bird(), key: text(), is_erased: true },
    ];
}

fn open_variants(error: StartError, problem: Problem) {
    fields! { error:
        StartError::StoreLacks { species: &'static str, why: String }
        StartError::BadView { view: &'static str, why: String }
    }
    fields! { problem:
        Problem::OutboxStalled {
            messages: usize, parked: usize, from: BirdName, to: BirdName, number: u64, why: String
        }
        Problem::WorkFails { species: &'static str, birds: usize, example: String }
        Problem::UnknownStoredSpecies { species: String, example: BirdName }
        Problem::BirdsWithoutId { species: String, example: BirdName }
        Problem::ViewNeedsAttention { view: &'static str, why: String }
        Problem::Refused { by: Vec<(String, String)> }
        Problem::StoreNeedsAttention { why: String }
        Problem::CommitsHeldUp { birds: usize, first: BirdName, why: String }
        Problem::StoreLost { species: Vec<&'static str> }
        Problem::OverBudget { used: usize, budget: usize }
        Problem::FieldDropped { species: &'static str, field: String, last: BirdName }
    }
}
