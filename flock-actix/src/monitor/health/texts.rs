//! What an operator reads about a [`Problem`]: what is wrong, for which bird, and what to do. An error that
//! comes from the user's code or from the store can be long, so it stands last.

use std::fmt;

use flock_proto::{Event, NestName, Shown};

use crate::delivery::dropped_fields::describe_drop;
use crate::durable::flags::summary::Group;
use crate::durable::strays::{Cause, Strays};
use crate::error::LastError;
use crate::error::amounts::Count;
use crate::memory::describe_excess;
use crate::monitor::health::Problem;

fn names(nests: &[NestName]) -> String {
    Shown(&nests.iter().map(NestName::as_str).collect::<Vec<_>>().join(", ")).to_string()
}

/// Each address with its answer.
fn answers(all: &[(String, String)]) -> String {
    let each = all.iter().map(|(at, why)| format!("{} ({})", Shown(at), Shown(why)));
    each.collect::<Vec<_>>().join(", ")
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ShutDown => write!(f, "this nest is shut down"),
            Self::Stuck => write!(f, "this nest's control thread is stuck. Restart the process"),
            Self::Joining => write!(f, "this nest is still joining the flock"),
            Self::Leaving => write!(f, "this nest is leaving the flock"),
            Self::Alone { seeds } => write!(
                f,
                "this nest is alone, and may run its own copy of each bird. It has tried {}. Check \
                 its network and its key, or stop it",
                answers(seeds)
            ),
            Self::CutOff(nests) => write!(
                f,
                "this nest is cut off from {}. Check whether those machines are down, or the network \
                 is partitioned",
                names(nests)
            ),
            Self::Refused { by } => write!(
                f,
                "the nests that run on this nest's store refuse it. It has tried {}. Correct this \
                 nest's settings, and restart it",
                answers(by)
            ),
            Self::UnprovenStore(nests) => write!(
                f,
                "this nest ignores members that may not have its store: {}. Stop them if they use \
                 another store or a copy",
                names(nests)
            ),
            Self::NoQuorum => write!(
                f,
                "too few nests are up for the flock's policy, so no bird runs here. Start the missing \
                 nests, or run `flockctl forget` for those that are gone for good"
            ),
            Self::UnknownSpecies => write!(
                f,
                "this nest can't run its share of a species that it doesn't know. Register the \
                 species with `.species::<B>()`, or give the nest weight 0"
            ),
            Self::NoEligibleNest { birds } => write!(
                f,
                "no nest is eligible for {}, which `flockctl birds --state unplaced` lists. Start a \
                 nest with their species and labels",
                Count(*birds, "bird")
            ),
            Self::MissingLabel { species, label, similar } => Event::MissingLabel {
                species: species.clone(),
                label: label.clone(),
                similar: similar.clone(),
            }
            .fmt(f),
            Self::NotHatched { species, birds, last, reason } => write!(
                f,
                "{} of species {species} couldn't hatch in the last minute, such as {}. Calls to them \
                 fail until you remove the cause. After a rollback, deploy the newer build again. {}",
                Count(*birds, "bird"),
                Shown(last.as_str()),
                LastError(Shown(reason))
            ),
            Self::FieldDropped { species, field, last } => {
                f.write_str(&describe_drop(species, field, last))
            }
            Self::HatchesFail { species, birds } => write!(
                f,
                "{} of species {species} can't hatch, and the nest keeps trying. List them with \
                 `flockctl birds --state retrying`, and see the error with `flockctl bird NAME`",
                Count(*birds, "bird")
            ),
            Self::StoreFails { why } => write!(
                f,
                "the store fails, so calls to durable birds wait or fail. Check the database and the \
                 way to it. The nest needs no restart. {}",
                LastError(Shown(why))
            ),
            Self::StoreLost { species } => write!(
                f,
                "this nest has lost the store while other nests had it, so they run its birds of \
                 species {}. Check this nest's way to the database. The birds return once it has \
                 worked for a while",
                species.join(", ")
            ),
            Self::StoreNeedsAttention { why } => {
                write!(f, "the store needs attention, because {}", Shown(why))
            }
            Self::CommitsHeldUp { birds, first, why } => write!(
                f,
                "the commits of {} are held up, and {} has waited longest. End any transaction that \
                 locks their rows, or remove the error's cause. {}",
                Count(*birds, "bird"),
                Shown(first.as_str()),
                LastError(Shown(why))
            ),
            Self::OverBudget { used, budget } => f.write_str(&describe_excess(*used, *budget)),
            Self::StoreWentBack => write!(
                f,
                "the store has lost commits in the last hour, so answered changes are gone. Keep the \
                 old database's disk, and find out what happened before the failover or restore"
            ),
            Self::OutboxStalled { messages, parked, from, to, number, why } => {
                let remedy = match parked {
                    0 => "Repair the receiver, and the messages arrive by themselves".to_owned(),
                    _ => format!("An operator must resume {parked} of them, which are parked"),
                };
                write!(
                    f,
                    "outboxes are stalled with {}, such as message {number} from {} to {}. {remedy}. {}",
                    Count(*messages, "message"),
                    Shown(from.as_str()),
                    Shown(to.as_str()),
                    LastError(Shown(why))
                )
            }
            Self::WorkFails { species, birds, work, error, .. } => write!(
                f,
                "work keeps failing in {} of species {species}, such as {}. List it with \
                 `flockctl failing`, remove the cause, and run `flockctl retry --all`. {}",
                Count(*birds, "bird"),
                Shown(work),
                LastError(Shown(error))
            ),
            Self::InboxFails { rows, why } => {
                write!(f, "the inbox can't deliver {}. {}", Count(*rows, "row"), Shown(why))
            }
            Self::JobsWait { species, birds, example } => write!(
                f,
                "jobs wait long to begin in {} of species {species}. For example, {}",
                Count(*birds, "bird"),
                Shown(example)
            ),
            Self::JobsPaused { job_type, ignored_by } => {
                write!(f, "jobs of the type {job_type} are paused")?;
                if let Some(nest) = ignored_by {
                    let nest = Shown(nest.as_str());
                    write!(
                        f,
                        ", but the nest {nest} runs an older version of Flock, and ignores the pause"
                    )?;
                }
                write!(f, ". To let them begin, run `flockctl jobs resume {job_type}`")
            }
            Self::JobLimitsIgnored { job_type, nest } => write!(
                f,
                "the nest {} ignores the limits of the jobs {}, because it runs another build. Finish \
                 the deploy",
                Shown(nest.as_str()),
                Shown(job_type)
            ),
            Self::UnknownStoredSpecies { species, example } => Strays {
                species: species.clone(),
                example: example.clone(),
                cause: Cause::UnknownSpecies,
            }
            .fmt(f),
            Self::BirdsWithoutId { species, example } => {
                Strays { species: species.clone(), example: example.clone(), cause: Cause::NoId }
                    .fmt(f)
            }
            Self::BirdsFlagged { flag, species, subject, birds, examples } => Group {
                flag: *flag,
                species: species.clone(),
                subject: subject.clone(),
                birds: *birds,
                examples: examples.clone(),
            }
            .fmt(f),
            Self::ViewNeedsAttention { view, why } => {
                write!(f, "the view {view} needs attention, because {}", Shown(why))
            }
            Self::Blocked { by, time } => write!(
                f,
                "{} has blocked its thread for {} s, so that thread's other birds wait. Restart the \
                 nest if it goes on, and move the blocking code to `spawn_blocking`",
                Shown(by),
                time.as_secs()
            ),
        }
    }
}
