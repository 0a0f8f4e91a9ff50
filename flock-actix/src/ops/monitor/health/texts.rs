//! What an operator reads about a [`Problem`]: what is wrong, for which bird, and what to do. An error that
//! comes from the user's code or from the store can be long, so it stands last.

use std::fmt;

use flock_proto::{Event, NestName, Shown};

use crate::base::error::amounts::Count;
use crate::base::shell::ShellWord;
use crate::cluster::delivery::builds::unread::{
    Mismatch, describe_mismatch, describe_stranded, describe_value,
};
use crate::cluster::delivery::dropped_fields::Fate;
use crate::cluster::memory::{Shortage, describe_excess};
use crate::durable::flags::operators::Group;
use crate::durable::unreachable_birds::{Cause, UnreachableBirds};
use crate::ops::monitor::health::Problem;
use crate::ops::monitor::health::wording::Wording;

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
        self.wording().advice().fmt(f)
    }
}

impl Problem {
    pub(crate) fn wording(&self) -> Wording {
        match self {
            Self::ShutDown => Wording::plain("this nest is shut down"),
            Self::Stuck => {
                Wording::plain("this nest's control thread is stuck. Restart the process")
            }
            Self::Joining => Wording::plain("this nest is still joining the flock"),
            Self::Leaving => Wording::plain("this nest is leaving the flock"),
            Self::Alone { seeds } => Wording::plain(format!(
                "this nest is alone, and may run its own copy of each bird. It has tried {}. \
                 Check its network and its key, or stop it",
                answers(seeds)
            )),
            Self::CutOff(nests) => Wording::plain(format!(
                "this nest is cut off from {}. Check whether those machines are down, or the \
                 network is partitioned",
                names(nests)
            )),
            Self::Undialable { nest, address, by, error } => Wording::plain(format!(
                "the nest {} can't be dialled at {} by {}, so calls can't reach it. Check its \
                 advertised address, and the DNS and firewall on the way. A new nest gets its \
                 birds once that works.",
                Shown(nest.as_str()),
                Shown(address),
                names(by)
            ))
            .quoting(error),
            Self::Refused { by } => Wording::plain(format!(
                "the nests that run on this nest's store refuse it. It has tried {}. Correct \
                 this nest's settings, and restart it",
                answers(by)
            )),
            Self::UnprovenStore(nests) => Wording::plain(format!(
                "this nest ignores members that may not have its store: {}. Stop them if they \
                 use another store or a copy",
                names(nests)
            )),
            Self::NoQuorum => Wording::plain(
                "too few nests are up for the flock's policy, so no bird runs here. Start the \
                 missing nests, or run `flockctl forget` for those that are gone for good",
            ),
            Self::NoEligibleNest { birds } => Wording::counted(
                "no nest is eligible for ",
                Count(*birds, "bird"),
                ", which `flockctl birds --state unplaced` lists. Start a nest with their \
                 species and labels",
            ),
            Self::AllDrained { species } => Wording::plain(format_args!(
                "all nests with these species are drained, so their birds can't run: {}. Start another \
                 nest, or run `flockctl undrain`",
                species.join(", ")
            )),
            Self::MissingLabel { species, label, similar } => Wording::plain(Event::MissingLabel {
                species: species.clone(),
                label: label.clone(),
                similar: similar.clone(),
            }),
            Self::NotHatched { species, birds, last, reason } => Wording::counted(
                "",
                Count(*birds, "bird"),
                format!(
                    " of species {species} couldn't hatch in the last minute, such as {}. Calls \
                     to them fail until you remove the cause. After a rollback, deploy the newer \
                     build again.",
                    Shown(last.as_str())
                ),
            )
            .quoting(reason),
            Self::FieldDropped { species, field, last } => {
                Wording::plain(Fate::Dropped.describe(species, field, last))
            }
            Self::FieldKeptInReset { species, field, last } => {
                Wording::plain(Fate::KeptInReset.describe(species, field, last))
            }
            Self::NotOpened { species, part, last } => {
                Wording::plain(Fate::NotOpened.describe(species, part, last))
            }
            Self::ValueNotRead { value, field, error } => {
                Wording::plain(describe_value(value, field.as_deref())).quoting(error)
            }
            Self::MessageNotRead { species, method, field, error } => {
                let gap = field
                    .clone()
                    .map(Mismatch::Field)
                    .or_else(|| error.clone().map(Mismatch::Type));
                Wording::plain(describe_mismatch(species, method, &gap.unwrap_or(Mismatch::Method)))
                    .quoting(error)
            }
            Self::LeftToOtherBuild { species, last, error } => {
                Wording::plain(describe_stranded(species, last)).quoting(error)
            }
            Self::HatchesFail { species, birds } => Wording::counted(
                "",
                Count(*birds, "bird"),
                format!(
                    " of species {species} can't hatch, and the nest keeps trying. List them \
                     with `flockctl birds --state retrying`, and see the error with `flockctl \
                     bird NAME`"
                ),
            ),
            Self::MessagesLost { messages, last } => Wording::counted(
                "birds or callers have lately missed ",
                Count(*messages, "message"),
                ". Remove the cause, and send again what is still needed.",
            )
            .quoting(last),
            Self::StateLost { states, last } => Wording::counted(
                "birds have lately lost or not saved ",
                Count(*states, "state"),
                ". Check those birds, which the log names, and remove the cause.",
            )
            .quoting(last),
            Self::WorkLost { instances, last } => Wording::counted(
                "work may lately have been cut off in ",
                Count(*instances, "instance"),
                ". Check their birds, which the log names, and remove the cause.",
            )
            .quoting(last),
            Self::StoreFails { why } => Wording::plain(
                "the store fails, so calls to durable birds wait or fail. Check the database and \
                 the way to it. The nest needs no restart.",
            )
            .quoting(why),
            Self::StoreLost { species } => Wording::plain(format!(
                "this nest has lost the store while other nests had it, so they run its birds of \
                 species {}. Check this nest's way to the database. The birds return once it has \
                 worked for a while",
                species.join(", ")
            )),
            Self::StoreNeedsAttention { advice, error, .. } => {
                Wording::plain(format!("the store needs attention, because {}", Shown(advice)))
                    .quoting(error)
            }
            Self::CommitsHeldUp { birds, first, why } => Wording::counted(
                "the commits of ",
                Count(*birds, "bird"),
                format!(
                    " are held up, and {} has waited longest. End any transaction that locks \
                     their rows, or remove the error's cause.",
                    Shown(first.as_str())
                ),
            )
            .quoting(why),
            Self::SnapshotNearLimit { .. } => Wording::plain("a snapshot is large".to_owned()),
            Self::OverBudget { used, budget } => Wording::plain(describe_excess(*used, *budget)),
            &Self::ShortOfMemory { resident, allowed, budget } => {
                Wording::plain(Shortage { resident, allowed, budget }.describe())
            }
            Self::Shedding { bottleneck } => Wording::plain(bottleneck.advice()),
            Self::TransactionsQueue { bird, is_shedding, .. } => Wording::plain(format!(
                "transactions {} the bird {}. Unless it or the store is stuck, call it last in \
                 each transaction, or split it into several birds",
                if *is_shedding { "are refused, because too many wait for" } else { "queue for" },
                Shown(bird.as_str())
            )),
            Self::StoreWentBack => Wording::plain(
                "the store has lost commits in the last hour, so answered changes are gone. Keep \
                 the old database's disk, and find out what happened before the failover or \
                 restore",
            ),
            Self::OutboxStalled { messages, parked, from, to, number, why } => {
                let remedy = match parked {
                    0 => "Repair the receiver, and the messages arrive by themselves".to_owned(),
                    _ => format!("An operator must resume {parked} of them, which are parked"),
                };
                Wording::counted(
                    "outboxes are stalled with ",
                    Count(*messages, "message"),
                    format!(
                        ", such as message {number} from {} to {}. {remedy}.",
                        Shown(from.as_str()),
                        Shown(to.as_str())
                    ),
                )
                .quoting(why)
            }
            Self::WorkFails { species, birds, work, error, .. } => Wording::counted(
                "work keeps failing in ",
                Count(*birds, "bird"),
                format!(
                    " of species {species}, such as {}. List it with `flockctl failing`, remove \
                     the cause, and run `flockctl retry --all`.",
                    Shown(work)
                ),
            )
            .quoting(error),
            Self::InboxFails { rows, advice, error, .. } => Wording::plain(format!(
                "the inbox can't deliver {}. {}",
                Count(*rows, "row"),
                Shown(advice)
            ))
            .quoting(error),
            Self::JobsWait { species, birds, example, .. } => Wording::counted(
                "jobs wait long to begin in ",
                Count(*birds, "bird"),
                format!(" of species {species}. For example, {}", Shown(example)),
            ),
            Self::JobsFail { job_type, attempts, error } => Wording::counted(
                format!("jobs of the type {job_type} don't succeed: "),
                Count(*attempts, "attempt"),
                format!(
                    " in a row have failed or were put off. Check the service that they call. To \
                     keep them from giving up meanwhile, run `flockctl jobs pause {}`.",
                    ShellWord(job_type)
                ),
            )
            .quoting(error),
            Self::JobsPaused { job_type } => Wording::plain(format!(
                "jobs of the type {job_type} are paused. To let them begin, run \
                     `flockctl jobs resume {}`",
                ShellWord(job_type)
            )),
            Self::WorkPaused => Wording::plain(
                "all jobs, reminders, outbox messages and rows of the inbox are paused, as for a copy of \
                 production. To let them run, run `flockctl store resume`, and then restart each nest",
            ),
            Self::JobLimitsIgnored { job_type, nest } => Wording::plain(format!(
                "the nest {} ignores the limits of the jobs {}, because it runs another build. \
                 Finish the deploy",
                Shown(nest.as_str()),
                Shown(job_type)
            )),
            Self::UnknownStoredSpecies { species, example } => Wording::plain(UnreachableBirds {
                species: species.clone(),
                example: example.clone(),
                cause: Cause::UnknownSpecies,
            }),
            Self::BirdsWithoutId { species, example } => Wording::plain(UnreachableBirds {
                species: species.clone(),
                example: example.clone(),
                cause: Cause::NoId,
            }),
            Self::BirdsFlagged { flag, species, subject, birds, examples } => {
                Wording::plain(Group {
                    flag: *flag,
                    species: species.clone(),
                    subject: subject.clone(),
                    birds: *birds,
                    examples: examples.clone(),
                })
            }
            Self::ViewNeedsAttention { view, advice, error, .. } => Wording::plain(format!(
                "the view {view} needs attention, because {}",
                Shown(advice)
            ))
            .quoting(error),
            Self::Blocked { by, time } => Wording::plain(format!(
                "{} has blocked its thread for {} s, so that thread's other birds wait. Restart \
                 the nest if it goes on, and move the blocking code to `spawn_blocking`",
                Shown(by),
                time.as_secs()
            )),
        }
    }
}
