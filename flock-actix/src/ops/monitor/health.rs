//! Liveness and readiness of a nest, and the problems that an operator should know about. `texts` says
//! what the operator reads, and `wording` has the parts of such a text.

mod texts;
pub(crate) mod wording;

use std::time::Duration;

use flock_proto::{BirdName, NestName, NestState, SpeciesId, UndialableNest};

use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::builds::unread::{Finding, FindingKind, Mismatch};
use crate::cluster::delivery::dropped_fields::Fate;
use crate::cluster::delivery::failed_hatches::RecentFailures;
use crate::cluster::delivery::missing_labels::MissingLabel;
use crate::cluster::delivery::species::shown;
use crate::cluster::memory::Shortage;
use crate::cluster::overload::load::Bottleneck;
use crate::durable::failing::{FailingWork, FailureSummary, WorkKind};
use crate::durable::flags::operators::{self as flags, Flag, Group};
use crate::durable::inbox::operators as inbox;
use crate::durable::jobs::operators as jobs;
use crate::durable::outbox::operators as outbox;
use crate::durable::storage::Storage;
use crate::durable::storage::work_pause::WorkPause;
use crate::durable::transactions::operators as transactions;
use crate::durable::unreachable_birds::{Cause, UnreachableBirds};
use crate::durable::views::operators as views;
use crate::engine::flock::Flock;

/// The control thread updates the nest's status every second. After this time without an update,
/// the thread counts as stuck.
const STUCK_AFTER: Duration = Duration::from_secs(15);

/// How long a rollback of the store counts as a problem.
const ROLLBACK_SHOWN_FOR: Duration = Duration::from_secs(3600);

/// The result of [`Flock::health`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// False if the nest is shut down, if its control thread is stuck, or if a worker thread has been blocked for
    /// [30 s](crate::Builder::stuck_after). This doesn't depend on the state of other nests.
    pub alive: bool,
    /// Becomes true once all members have acknowledged this nest. Becomes false again when the nest
    /// begins to leave. See also [`Builder::ready_when_alone`](crate::Builder::ready_when_alone),
    /// [`Problem::Refused`] and [`Problem::StoreLost`].
    pub ready: bool,
    /// What is wrong at the moment. A nest can be ready even if it has problems.
    pub problems: Vec<Problem>,
}

/// A problem of a nest. `Display` tells an operator what is wrong, for which bird, and what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Problem {
    /// The nest is shut down.
    ShutDown,
    /// The control thread hasn't run for 15 s.
    Stuck,
    /// Some members haven't acknowledged this nest's member list yet.
    Joining,
    /// The nest is leaving the flock.
    Leaving,
    /// The nest is the only member of its flock, although other nests are configured as its seeds.
    Alone {
        /// Each seed, with the result of its last dial.
        seeds: Vec<(String, String)>,
    },
    /// These former members aren't responding. They may still be running behind a network
    /// partition.
    CutOff(Vec<NestName>),
    /// Members can reach a nest at its [advertised address](crate::Builder::advertise) neither directly nor through
    /// a relay. That nest and those members report this. A new nest gets no birds meanwhile, but is ready,
    /// because DNS may publish only the addresses of ready nests.
    #[non_exhaustive]
    Undialable {
        /// The nest that can't be dialled.
        nest: NestName,
        /// The address that it advertises.
        address: String,
        /// The members whose calls can't reach it.
        by: Vec<NestName>,
        /// Why this nest's last dial has failed. `None` on the nest that can't be dialled.
        error: Option<String>,
    },
    /// Too few nests are up for the flock's [policy](crate::nests::Policy).
    NoQuorum,
    /// Some birds have no eligible nest to run on. An eligible nest must know the bird's species,
    /// have all of its required labels, and not be drained.
    NoEligibleNest {
        /// How many such birds this nest reports. Only one nest reports each.
        birds: usize,
    },
    /// This nest is drained, and so is every other nest that has these species. None of their birds can run or wake.
    #[non_exhaustive]
    AllDrained {
        /// The names of the species.
        species: Vec<&'static str>,
    },
    /// No nest that could run these birds has a label that they need. The problem ends when such a
    /// nest joins, or a minute after the label was last needed.
    #[non_exhaustive]
    MissingLabel {
        /// The wire name of the birds' species; `None` if this nest doesn't know it.
        species: Option<String>,
        /// The label that the birds need.
        label: String,
        /// A nest whose label is spelt nearly the same, and that label.
        similar: Option<(NestName, String)>,
    },
    /// In the last minute, birds that are durable or start on demand have failed their first hatch,
    /// for example because their stored state can't be read. Each call tries again.
    #[non_exhaustive]
    NotHatched {
        /// The name of the birds' species.
        species: &'static str,
        /// How many birds have failed. Counts up to 256.
        birds: usize,
        /// The bird that failed last.
        last: BirdName,
        /// The error with which that bird's hatch failed.
        reason: String,
    },
    /// Birds can't hatch, and the nest keeps trying.
    HatchesFail {
        /// The name of the birds' species.
        species: &'static str,
        /// How many birds can't hatch.
        birds: usize,
    },
    /// This nest has lost casts or answers. The problem ends ten minutes after the last loss.
    #[non_exhaustive]
    MessagesLost {
        /// How many were lost since the problem began. After the death of a nest, some may have been handled.
        messages: u64,
        /// The last loss, with its bird and its cause.
        last: String,
    },
    /// Birds on this nest have lost their state, or have ended without saving it. The problem ends ten minutes after the
    /// last loss.
    #[non_exhaustive]
    StateLost {
        /// How often that has happened since the problem began.
        states: u64,
        /// The last loss, with its bird and its cause.
        last: String,
    },
    /// Birds on this nest have ended before their own work, such as a timer or a spawned future. They have crashed, or
    /// the work took longer than a move or a sleep waits. The problem ends ten minutes after the last loss.
    #[non_exhaustive]
    WorkLost {
        /// How many instances have ended in this way since the problem began.
        instances: u64,
        /// The last loss, with its bird and its cause.
        last: String,
    },
    /// The store fails or doesn't answer. Calls to durable birds wait or fail, and the nest keeps
    /// trying.
    StoreFails {
        /// The store's last error, or how long it hasn't answered.
        why: String,
    },
    /// In the last hour, this nest has seen that the store had lost confirmed commits.
    ///
    /// A nest looks for its newest commits before the next, and every 2 s for five minutes. If one is
    /// missing, all its durable birds hatch again, and their calls in progress fail. An outbox message
    /// whose delivery was lost is sent again, unless its sender has committed its removal.
    ///
    /// A nest can't report commits that it didn't make, such as those of a nest that died with the
    /// primary. A message that is on its way at the moment of the failover can arrive although its
    /// sender's commit is lost. The keys of lost calls are lost with them, so their repeats take
    /// effect.
    StoreWentBack,
    /// Messages in outboxes have waited for more than 30 s, and the nest keeps trying. Those that are
    /// parked need [`Flock::resume_outbox`].
    #[non_exhaustive]
    OutboxStalled {
        /// How many messages wait, in all outboxes that this nest delivers.
        messages: usize,
        /// How many of them are parked, or wait behind one that is.
        parked: usize,
        /// The sender of the oldest parked message. If none is parked, that of the oldest stalled one.
        from: BirdName,
        /// That message's receiver.
        to: BirdName,
        /// That message's number.
        number: u64,
        /// Why that message waits.
        why: String,
    },
    /// Jobs, durable reminders or returns have failed three times, or for 30 s. Each nest reports a share
    /// of the birds, whether they are awake or asleep. `flockctl failing` lists the work.
    #[non_exhaustive]
    WorkFails {
        /// The name of the birds' species.
        species: &'static str,
        /// How many birds have such work.
        birds: usize,
        /// Describes the oldest such work that this nest has read, with its last error.
        example: String,
        /// That work and its bird, such as "the job charge of order-7".
        work: String,
        /// That work's last error.
        error: String,
        /// Set if all such work that this nest has read consists of jobs of this type.
        job_type: Option<String>,
    },
    /// A type of job has attempts on this nest, and no success: at least three in a row have failed or were
    /// put off, the first of them 5 s ago or earlier. The problem ends with a success on this nest, or once
    /// the type has had neither an attempt nor a job that is put off for ten minutes.
    #[non_exhaustive]
    JobsFail {
        /// The name of the type.
        job_type: &'static str,
        /// How many attempts have ended since the last success.
        attempts: u64,
        /// The error of the last one.
        error: String,
    },
    /// Rows of the [inbox](crate::inbox) have failed three times or wait for an operator, or no nest has
    /// inbox methods. `flockctl failing` lists the rows that fail.
    #[non_exhaustive]
    InboxFails {
        /// How many rows are concerned.
        rows: u64,
        /// Why one of them isn't delivered.
        why: String,
        /// `why` without the error that it quotes.
        advice: String,
        /// That error, if there is one.
        error: Option<String>,
    },
    /// Jobs have waited for 30 s to begin, for a slot or for their bird's move. Each nest reports a share
    /// of the birds, whether they are awake or asleep.
    #[non_exhaustive]
    JobsWait {
        /// The name of the birds' species.
        species: &'static str,
        /// About how many birds have such a job.
        birds: usize,
        /// Describes the longest wait that this nest has read, with its reason.
        example: String,
        /// Set if all waiting jobs that this nest has read are of this type.
        job_type: Option<String>,
    },
    /// An operator has paused a type of job. All nests that have the type report it.
    #[non_exhaustive]
    JobsPaused {
        /// The name of the type.
        job_type: &'static str,
    },
    /// A nest may run a type of job without its limits for the whole flock, because it has a build without them.
    /// One nest reports it.
    #[non_exhaustive]
    JobLimitsIgnored {
        /// The name of the type.
        job_type: String,
        /// The nest.
        nest: NestName,
    },
    /// The store has birds of a species that is durable on no nest, for example because it was renamed.
    /// They stay as they are, and their reminders, jobs and messages wait.
    #[non_exhaustive]
    UnknownStoredSpecies {
        /// The name under which the birds are stored.
        species: String,
        /// One of these birds.
        example: BirdName,
    },
    /// The store has birds that calls have started, and whose names belong to no id any more. Their
    /// species has another prefix or type of id now.
    #[non_exhaustive]
    BirdsWithoutId {
        /// The name of the birds' species.
        species: String,
        /// One of these birds.
        example: BirdName,
    },
    /// A [view](crate::views) can't be completed, has wrong rows, or is missing in SQL. The nest that
    /// fills the view reports this.
    #[non_exhaustive]
    ViewNeedsAttention {
        /// The view's name.
        view: &'static str,
        /// What is wrong, and what to do.
        why: String,
        /// `why` without the error that it quotes.
        advice: String,
        /// That error, if there is one.
        error: Option<String>,
    },
    /// A worker thread has been blocked for at least a second. After [30 s](crate::Builder::stuck_after), the nest
    /// isn't alive.
    Blocked {
        /// The bird and the message that block the thread.
        by: String,
        /// How long the thread has been blocked.
        time: Duration,
    },
    /// The nests that already ran on this nest's store refuse it, for example because its key is
    /// wrong. It isn't ready until one of them accepts it, or all have ended.
    #[non_exhaustive]
    Refused {
        /// The address of each such nest, and the reason.
        by: Vec<(String, String)>,
    },
    /// These members may have another store. This nest neither calls them nor takes their calls.
    /// While one of them is up, birds can't move.
    ///
    /// This happens if a nest without a store has the seeds of two flocks with one name. Stop the nests
    /// with the wrong store.
    UnprovenStore(Vec<NestName>),
    /// The store has a problem that fails no call yet: expired rows can't be removed, this nest's row can't be
    /// renewed, SQLite's log keeps growing, an old snapshot slows PostgreSQL, or a migration is missing. Or this
    /// nest's [work is paused](Self::WorkPaused), but the store no longer is.
    #[non_exhaustive]
    StoreNeedsAttention {
        /// What is wrong, and what to do.
        why: String,
        /// `why` without the error that it quotes.
        advice: String,
        /// That error, if there is one.
        error: Option<String>,
    },
    /// The commits of some birds have been failing or waiting for 2 s, apart from the others. For
    /// example, another transaction has locked their rows. The nest keeps trying.
    ///
    /// Such a bird keeps its changes, and the calls in that commit wait. Further calls fail with
    /// `NotStored`. A locked row holds up the other birds for 0.1 s.
    /// A locked table stops all commits, and so does any transaction in SQLite: that is
    /// [`StoreFails`](Self::StoreFails).
    #[non_exhaustive]
    CommitsHeldUp {
        /// How many birds wait.
        birds: usize,
        /// The bird that has waited longest.
        first: BirdName,
        /// Why that bird waits, and what to do.
        why: String,
    },
    /// This nest has lost the store while other nests had it, and leaves its durable birds to them. It
    /// isn't ready until it has had the store again for a while, and the birds return.
    #[non_exhaustive]
    StoreLost {
        /// The names of the species that run on the other nests.
        species: Vec<&'static str>,
    },
    /// The nest exceeds its [budget of memory](crate::Builder::memory_bytes), and for 5 s no bird could
    /// sleep: all are busy, are followed, or have no idle time.
    #[non_exhaustive]
    OverBudget {
        /// The estimated memory in use, in bytes.
        used: usize,
        /// The budget, in bytes.
        budget: usize,
    },
    /// The process holds over three quarters of what it may use. So the nest has lowered its
    /// [budget of memory](crate::Builder::memory_bytes), and idle birds sleep early.
    #[non_exhaustive]
    ShortOfMemory {
        /// The resident memory of the process without its mapped files, in bytes.
        resident: usize,
        /// What it may use, in bytes.
        allowed: usize,
        /// The lowered budget, in bytes.
        budget: usize,
    },
    /// In the last 2 s, this nest has refused calls to [shed load](crate::Builder::shed_after).
    #[non_exhaustive]
    Shedding {
        /// What the calls wait for on the nest that runs their birds.
        bottleneck: Bottleneck,
    },
    /// Since this nest has started, states or entries have had a value in a field that this build lacks, and
    /// can't keep in its place. A write drops it, and keeps a copy. If that is intended, add the field to
    /// [`DROPPED_FIELDS`](crate::Bird::DROPPED_FIELDS). Up to 32 fields of a species are reported.
    #[non_exhaustive]
    FieldDropped {
        /// The wire name of the birds' species.
        species: &'static str,
        /// The field's stored name.
        field: String,
        /// The last such bird.
        last: BirdName,
    },
    /// Since this nest has started, states have returned to their defaults, except for a stored field that this build
    /// lacks. A build that has the field will find its old value.
    #[non_exhaustive]
    FieldKeptInReset {
        /// The name of the birds' species.
        species: &'static str,
        /// The field's stored name.
        field: String,
        /// The last such bird.
        last: BirdName,
    },
    /// Since this nest has started, birds have hatched without asking for a map or a log that they have stored. If that
    /// is intended, add its name to [`DROPPED_FIELDS`](crate::Bird::DROPPED_FIELDS).
    #[non_exhaustive]
    NotOpened {
        /// The name of the birds' species.
        species: &'static str,
        /// The map or the log, as in `the map "offers"`.
        part: String,
        /// The last such bird.
        last: BirdName,
    },
    /// In the last ten minutes, this nest has used a value without a field or a variant that its build lacks: an
    /// answer, an event, a job, a checkpoint, a bird's arguments, or a message to a plain actor. Or it couldn't read
    /// such a message or a row at all.
    #[non_exhaustive]
    ValueNotRead {
        /// Describes the value, with its method or its type.
        value: String,
        /// Set if the value was used without this field or variant.
        field: Option<String>,
        /// Otherwise, why it can't be decoded.
        error: Option<String>,
    },
    /// In the last ten minutes, birds on this nest have got a message that their build can't read whole, and
    /// no other build could take them. Up to 64 such problems are reported.
    #[non_exhaustive]
    MessageNotRead {
        /// The name of the birds' species.
        species: &'static str,
        /// The message's wire name.
        method: String,
        /// Set if the message was handled without this field. Otherwise it was refused.
        field: Option<String>,
        /// Why it can't be decoded, such as a new variant. Without this and a field, the build lacks the method.
        error: Option<String>,
    },
    /// In the last ten minutes, this nest couldn't read what birds have stored, and has left them to a build whose
    /// nests all started earlier. They won't hatch once that build is gone.
    #[non_exhaustive]
    LeftToOtherBuild {
        /// The name of the birds' species.
        species: &'static str,
        /// The last such bird.
        last: BirdName,
        /// Why its stored value can't be read.
        error: String,
    },
    /// Birds need attention after a release or a restore. All nests with the store report them, also after
    /// a restart. `flockctl flagged` lists them.
    #[non_exhaustive]
    BirdsFlagged {
        /// What is wrong with them.
        flag: Flag,
        /// The name of their species.
        species: String,
        /// The type, the view or the reminder that the flag is about. Empty for a restore.
        subject: String,
        /// How many birds have the flag. A nest counts about 1,000 of each kind.
        birds: usize,
        /// The first three.
        examples: Vec<BirdName>,
    },
    /// A [transaction](crate::transactions) of this nest has been queueing for a bird for a second. Or in the
    /// last 2 s, one was [shed](crate::Builder::shed_after) because of that bird's queue.
    #[non_exhaustive]
    TransactionsQueue {
        /// The bird. Of several, it is the last one with a refusal, or else the one with the longest wait.
        bird: BirdName,
        /// How many of this nest's transactions wait for it.
        waiting: usize,
        /// Whether transactions are refused with [`CallError::Busy`](crate::calls::CallError::Busy).
        is_shedding: bool,
    },
    /// The nest has started on a store that `flockctl store pause` has paused. It answers calls, but runs no
    /// job or reminder, delivers no outbox message or row of the inbox, and wakes no bird by itself. So
    /// the erasure of a bird with messages or claims ends with [`MessagesLeft`](crate::requests::RequestError::MessagesLeft).
    WorkPaused,
    /// Never reported, because a snapshot has no size limit. Programs may still name it.
    #[doc(hidden)]
    #[non_exhaustive]
    SnapshotNearLimit {
        /// The name of the bird's species. Each species has at most one such problem.
        species: &'static str,
        /// The bird with the largest snapshot.
        bird: BirdName,
        /// Its size.
        bytes: usize,
        /// The limit.
        most: usize,
    },
}

/// # Health
impl Flock {
    /// Returns whether this nest is alive and ready, and what is wrong. Never waits.
    pub fn health(&self) -> Health {
        let plane = self.plane();
        if plane.is_closed() {
            return Health { alive: false, ready: false, problems: vec![Problem::ShutDown] };
        }
        let storage = self.storage();
        let status = lock(&self.core().status).clone();
        let is_control_stuck = status.updated.is_some_and(|at| at.elapsed() >= STUCK_AFTER);
        let (leaves, is_alone) =
            (self.parts().leave.has_begun(), !status.unreached_seeds.is_empty());
        let cut: Vec<_> =
            status.lost.into_iter().filter(|nest| !nest.has_ended).map(|nest| nest.name).collect();
        let directory = storage.and_then(|storage| storage.directory.as_ref());
        let refusals =
            directory.map(|directory| lock(&directory.acceptance).refusals()).unwrap_or_default();
        let is_refused = !refusals.is_empty();
        let withheld = status.withheld.iter().filter_map(|id| plane.species(*id));
        let species: Vec<_> = withheld
            .filter(|species| !species.is_built_in)
            .map(|species| species.shown_as)
            .collect();
        let has_lost_store = !species.is_empty();
        let problems = [
            is_control_stuck.then_some(Problem::Stuck),
            (!status.has_settled).then_some(Problem::Joining),
            leaves.then_some(Problem::Leaving),
            (!cut.is_empty()).then_some(Problem::CutOff(cut)),
            is_alone.then_some(Problem::Alone { seeds: status.unreached_seeds }),
            is_refused.then_some(Problem::Refused { by: refusals }),
            (!status.unproven.is_empty()).then_some(Problem::UnprovenStore(status.unproven)),
            status.lacks_quorum.then_some(Problem::NoQuorum),
            all_drained(plane),
            (status.unplaced > 0).then_some(Problem::NoEligibleNest { birds: status.unplaced }),
            has_lost_store.then_some(Problem::StoreLost { species }),
            plane
                .losses
                .recent
                .get(plane.now())
                .map(|(messages, last)| Problem::MessagesLost { messages, last }),
            self.core()
                .events
                .recently_lost_states
                .get(plane.now())
                .map(|(states, last)| Problem::StateLost { states, last }),
            plane
                .losses
                .recent_work
                .get(plane.now())
                .map(|(instances, last)| Problem::WorkLost { instances, last }),
            storage
                .and_then(|storage| storage.client.problem())
                .map(|why| Problem::StoreFails { why }),
        ];
        let mut problems: Vec<_> = problems.into_iter().flatten().collect();
        for UndialableNest { name, address, by, why } in status.undialable {
            let address = address.to_string();
            problems.push(Problem::Undialable { nest: name, address, by, error: why });
        }
        for MissingLabel { species, label, similar } in plane.missing_labels() {
            problems.push(Problem::MissingLabel { species, label, similar });
        }
        for RecentFailures { species, birds, last, reason } in plane.recent_failed_hatches() {
            problems.push(Problem::NotHatched {
                species: shown(plane, species),
                birds,
                last,
                reason,
            });
        }
        for (species, birds) in
            plane.hosted_species().map(|species| (species.shown_as, species.outage.birds()))
        {
            problems.extend((birds > 0).then_some(Problem::HatchesFail { species, birds }));
        }
        for (fate, species, name, last) in plane.dropped_fields.all() {
            let species = shown(plane, species);
            problems.push(match fate {
                Fate::Dropped => Problem::FieldDropped { species, field: name, last },
                Fate::KeptInReset => Problem::FieldKeptInReset { species, field: name, last },
                Fate::NotOpened => Problem::NotOpened { species, part: name, last },
            });
        }
        problems.extend(plane.builds.unread.recent(plane.now()).into_iter().map(unread));
        problems.extend(storage.into_iter().flat_map(|storage| of_storage(plane, storage)));
        let excess = plane.memory.lasting_excess();
        problems
            .extend(excess.map(|used| Problem::OverBudget { used, budget: plane.memory.limit() }));
        if let Some(Shortage { resident, allowed, budget }) = *lock(&plane.memory.shortage) {
            problems.push(Problem::ShortOfMemory { resident, allowed, budget });
        }
        let bottleneck = plane.shedder.as_ref().and_then(|shedder| shedder.bottleneck(plane.now()));
        problems.extend(bottleneck.map(|bottleneck| Problem::Shedding { bottleneck }));
        let blocked = lock(&plane.stats.blocked).clone();
        let limit = plane.settings.stuck_after;
        let is_worker_stuck = !limit.is_zero() && blocked.iter().any(|(_, time)| *time >= limit);
        let alive = !is_control_stuck && !is_worker_stuck;
        problems.extend(blocked.into_iter().map(|(by, time)| Problem::Blocked { by, time }));
        let ready = alive
            && status.has_settled
            && !leaves
            && !is_refused
            && !has_lost_store
            && (!is_alone || plane.settings.ready_when_alone);
        Health { alive, ready, problems }
    }
}

fn all_drained(plane: &DataPlane) -> Option<Problem> {
    let view = plane.view();
    view.member(view.me()).filter(|me| me.state == NestState::Up && me.weight.max(me.due) == 0)?;
    let has_host = |species: SpeciesId| {
        view.members().iter().any(|member| {
            member.state != NestState::Leaving
                && member.weight.max(member.due) > 0
                && member.profile.species.contains(&species)
        })
    };
    let species: Vec<_> = plane
        .hosted_species()
        .filter(|species| !species.is_built_in && !has_host(SpeciesId::of(species.name)))
        .map(|species| species.shown_as)
        .collect();
    (!species.is_empty()).then_some(Problem::AllDrained { species })
}

fn unread(Finding { species, kind }: Finding) -> Problem {
    match kind {
        FindingKind::Message { method, mismatch } => {
            let (field, error) = match mismatch {
                Mismatch::Method => (None, None),
                Mismatch::Field(field) => (Some(field), None),
                Mismatch::Type(error) => (None, Some(error)),
            };
            Problem::MessageNotRead { species, method, field, error }
        }
        FindingKind::Value { value, field } => {
            Problem::ValueNotRead { value, field: field.clone().ok(), error: field.err() }
        }
        FindingKind::Bird { last, error } => Problem::LeftToOtherBuild { species, last, error },
    }
}

fn of_storage(plane: &DataPlane, storage: &Storage) -> Vec<Problem> {
    let mut all = Vec::from_iter(storage.is_work_paused().then_some(Problem::WorkPaused));
    if storage.work_pause.as_ref().is_some_and(WorkPause::is_gone) {
        let advice = "it is no longer paused, so the next nest that starts on it runs all work. Unless you have \
                      resumed it, stop all nests, and run `flockctl store pause`";
        all.push(Problem::StoreNeedsAttention {
            why: advice.into(),
            advice: advice.into(),
            error: None,
        });
    }
    if let Some(held_up) = storage.committer.held_up() {
        all.push(Problem::CommitsHeldUp {
            birds: held_up.birds,
            first: held_up.first,
            why: held_up.why,
        });
    }
    if let Some(queue) = transactions::longest_queue(storage) {
        all.push(Problem::TransactionsQueue {
            bird: queue.bird,
            waiting: queue.waiting,
            is_shedding: queue.is_shedding,
        });
    }
    let is_recent = |at| plane.now().since(at) < ROLLBACK_SHOWN_FOR;
    if storage.rollback_detector.last_rollback().is_some_and(is_recent) {
        all.push(Problem::StoreWentBack);
    }
    all.extend(stalled(&outbox::stalls(storage)));
    let found = storage.failing.each(|name, found| {
        let species = shown(plane, name);
        [fails(species, found), waits(species, found).filter(|_| !storage.is_work_paused())]
    });
    all.extend(found.into_iter().flatten().flatten());
    if let Some((rows, advice)) = inbox::problem(storage) {
        let why = advice.to_string();
        all.push(Problem::InboxFails { rows, why, advice: advice.text, error: advice.error });
    }
    all.extend(unreachable_birds(plane, storage));
    for Group { flag, species, subject, birds, examples } in flags::groups(plane, storage) {
        all.push(Problem::BirdsFlagged { flag, species, subject, birds, examples });
    }
    for (job_type, outage) in jobs::outages(storage) {
        all.push(Problem::JobsFail {
            job_type,
            attempts: outage.attempts,
            error: outage.last_error,
        });
    }
    for job_type in jobs::paused(storage) {
        all.push(Problem::JobsPaused { job_type });
    }
    for (job_type, nest) in jobs::ignored_limits(storage) {
        let nest = plane.view().member(nest).map(|member| member.name.clone());
        all.extend(nest.map(|nest| Problem::JobLimitsIgnored { job_type, nest }));
    }
    for (view, advice) in views::troubles(storage) {
        let why = advice.to_string();
        all.push(Problem::ViewNeedsAttention {
            view,
            why,
            advice: advice.text,
            error: advice.error,
        });
    }
    for advice in storage.directory.iter().flat_map(|directory| lock(&directory.upkeep).problems())
    {
        let why = advice.to_string();
        all.push(Problem::StoreNeedsAttention { why, advice: advice.text, error: advice.error });
    }
    all
}

fn unreachable_birds(plane: &DataPlane, storage: &Storage) -> impl Iterator<Item = Problem> {
    let found = storage.unreachable_birds.all().into_iter();
    found.filter_map(|UnreachableBirds { species, example, cause }| match cause {
        // A nest with the species has joined since.
        Cause::UnknownSpecies if plane.view().is_durable(SpeciesId::of(&species)) => None,
        Cause::UnknownSpecies => Some(Problem::UnknownStoredSpecies { species, example }),
        Cause::NoId => Some(Problem::BirdsWithoutId { species, example }),
    })
}

fn stalled(stalls: &[outbox::Stall]) -> Option<Problem> {
    let outbox::Stall { from, to, number, why, .. } = stalls.first()?.clone();
    let messages = stalls.iter().map(|stall| stall.messages).sum();
    let parked = outbox::parked(stalls);
    Some(Problem::OutboxStalled { messages, parked, from, to, number, why: why.to_string() })
}

fn fails(species: &'static str, found: &FailureSummary) -> Option<Problem> {
    let FailingWork { bird, kind, name, error, .. } =
        found.work.first().filter(|_| found.lasting > 0)?;
    let work = match kind {
        WorkKind::Return => format!("the returned message from {bird} to {name}"),
        _ => format!("the {} {name} of {bird}", kind.as_str()),
    };
    let example = format!("{work}: {error}");
    let types =
        found.work.iter().map(|work| (work.kind == WorkKind::Job).then_some(&work.type_name));
    let job_type = sole(types).flatten().cloned();
    Some(Problem::WorkFails {
        species,
        birds: found.lasting,
        example,
        work,
        error: error.clone(),
        job_type,
    })
}

fn waits(species: &'static str, found: &FailureSummary) -> Option<Problem> {
    let waits = found.long_waits.as_ref()?;
    let types = found.backlogs.iter().filter(|(_, backlog)| backlog.waiting.oldest.is_some());
    let job_type = sole(types.map(|(name, _)| name)).cloned();
    Some(Problem::JobsWait {
        species,
        birds: waits.birds,
        example: waits.example.text.clone(),
        job_type,
    })
}

/// The first item, if all are equal.
fn sole<T: PartialEq>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|first| items.all(|item| item == *first))
}
