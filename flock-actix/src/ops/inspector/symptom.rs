//! [`Symptom`]: a problem in the form in which a nest tells the others of it.

use serde::{Deserialize, Serialize};

use crate::base::documents::nests::Kind;
use crate::ops::monitor::health::Problem;
use crate::ops::monitor::health::wording::Wording;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Symptom {
    pub(super) topic: Topic,
    pub(super) wording: Wording,
    /// The problems that would explain this one, if a nest has them.
    pub(super) explained_by: Vec<Topic>,
}

/// The key by which symptoms are grouped. Nests whose symptoms have the same topic have the same problem, whatever
/// their counts and examples are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Topic {
    pub(super) kind: Kind,
    /// For example a species, or a type of job.
    subject: String,
}

impl Kind {
    pub(super) fn about(self, subject: impl Into<String>) -> Topic {
        Topic { kind: self, subject: subject.into() }
    }
}

impl Symptom {
    pub(super) fn of(problem: &Problem) -> Self {
        let wording = problem.wording();
        let topic = topic(problem, wording.advice().text);
        let explained_by = match problem {
            Problem::WorkFails { job_type: Some(name), .. } => vec![Kind::JobsFail.about(name)],
            Problem::JobsWait { job_type: Some(name), .. } => {
                vec![Kind::JobsPaused.about(name), Kind::JobsFail.about(name)]
            }
            _ => Vec::new(),
        };
        Self { topic, wording, explained_by }
    }

    pub(super) const fn new(topic: Topic, wording: Wording) -> Self {
        Self { topic, wording, explained_by: Vec::new() }
    }

    pub(super) fn plain(text: &str) -> Self {
        Self::new(Kind::Other.about(text), Wording::plain(text))
    }
}

fn topic(problem: &Problem, text: String) -> Topic {
    match problem {
        Problem::BirdsFlagged { flag, species, subject, .. } => {
            Kind::BirdsFlagged.about(format!("{} {species} {subject}", flag.as_str()))
        }
        Problem::BirdsWithoutId { species, .. } => Kind::BirdsWithoutId.about(species),
        Problem::CommitsHeldUp { .. } => Kind::CommitsHeldUp.about(""),
        Problem::FieldDropped { species, field, .. } => {
            Kind::FieldDropped.about(format!("{species} {field}"))
        }
        Problem::FieldKeptInReset { species, field, .. } => {
            Kind::Other.about(format!("reset {species} {field}"))
        }
        Problem::NotOpened { species, part, .. } => {
            Kind::Other.about(format!("not opened {species} {part}"))
        }
        Problem::HatchesFail { species, .. } => Kind::HatchesFail.about(*species),
        Problem::InboxFails { .. } => Kind::InboxFails.about(""),
        Problem::JobsFail { job_type, .. } => Kind::JobsFail.about(*job_type),
        Problem::JobsPaused { job_type, .. } => Kind::JobsPaused.about(*job_type),
        Problem::JobsWait { species, .. } => Kind::JobsWait.about(*species),
        Problem::LeftToOtherBuild { species, .. } => Kind::LeftToOtherBuild.about(*species),
        Problem::MessageNotRead { .. } => Kind::MessageNotRead.about(text),
        Problem::MessagesLost { .. } => Kind::Other.about("lost messages"),
        Problem::StateLost { .. } => Kind::Other.about("lost states"),
        Problem::WorkLost { .. } => Kind::Other.about("lost work"),
        Problem::NoEligibleNest { .. } => Kind::NoEligibleNest.about(""),
        Problem::NotHatched { species, .. } => Kind::NotHatched.about(*species),
        Problem::OutboxStalled { parked: 0, .. } => Kind::OutboxStalled.about(""),
        // Each parked message needs its own command, for which the text has the arguments.
        Problem::OutboxStalled { .. } => Kind::OutboxStalled.about(text),
        Problem::StoreFails { .. } => Kind::StoreFails.about(""),
        // The store's own warning has figures, which each nest reads at another time.
        Problem::StoreNeedsAttention { error: None, .. } => Kind::StoreNeedsAttention.about(""),
        Problem::StoreNeedsAttention { .. } => Kind::StoreNeedsAttention.about(text),
        Problem::UnknownStoredSpecies { species, .. } => Kind::UnknownStoredSpecies.about(species),
        Problem::WorkFails { species, .. } => Kind::WorkFails.about(*species),
        _ => Kind::Other.about(text),
    }
}
