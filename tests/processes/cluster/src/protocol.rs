//! The messages between a test and its nests: lines of JSON over the standard input and output of
//! each child process.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::counter_bird::Count;

/// How to start a nest. The nest's process receives this value as its last argument, in JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Orders {
    /// The nest's name.
    pub name: String,
    /// The address to listen on. If it isn't a loopback address, the nest is started with
    /// `insecure()`.
    pub bind: String,
    /// The address to which other nests connect, if it differs from `bind`.
    pub advertise: Option<String>,
    /// The addresses of other nests. If the list is empty, the nest founds a flock at once.
    pub seeds: Vec<String>,
    /// The nest's share of the birds, relative to other nests.
    pub weight: u32,
    /// The number of threads that run birds; `None` for the default.
    pub workers: Option<usize>,
    /// How long birds may take to finish their calls when the nest leaves; `None` for the default.
    pub drain_timeout: Option<Duration>,
    /// The maximum time for leaving the flock; `None` for the default.
    pub leave_timeout: Option<Duration>,
    /// The flock's key, as text.
    pub key: Option<String>,
    /// The URL of a store. If set, the nest runs `JournalBird`s.
    pub store: Option<String>,
    /// Whether the nest keeps the views of `JournalBird`s up.
    pub has_views: bool,
    /// Whether the nest runs `MeterBird`s. Needs a store.
    pub has_meters: bool,
    /// If set, the nest has this label, and runs `RelayBird`s.
    pub relay_label: Option<String>,
    /// Whether the nest serves HTTP on a free port of the loopback. Needs the feature `http`.
    pub serves_http: bool,
}

impl Orders {
    /// Describes a nest that listens on a free port of the loopback and has the default weight.
    pub fn on_loopback(name: impl Into<String>, seeds: Vec<String>) -> Self {
        Self::on(name, "127.0.0.1:0", seeds)
    }

    /// Describes a nest that listens on this address and has the default weight.
    pub fn on(name: impl Into<String>, bind: impl Into<String>, seeds: Vec<String>) -> Self {
        Self {
            name: name.into(),
            bind: bind.into(),
            advertise: None,
            seeds,
            weight: 1,
            workers: None,
            drain_timeout: None,
            leave_timeout: None,
            key: None,
            store: None,
            has_views: false,
            has_meters: false,
            relay_label: None,
            serves_http: false,
        }
    }
}

/// The first line that a nest prints. The nest prints it after joining the flock.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Hello {
    /// The address on which the nest listens, as `host:port`.
    pub address: String,
}

/// A command from a test to a nest.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Question {
    /// Matches the reply to this question. Replies may arrive out of order.
    pub id: u64,
    /// What the nest is asked to do.
    pub command: Command,
}

/// A nest's reply to one question.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reply {
    /// The id of the [`Question`].
    pub id: u64,
    /// The result. Each [`Command`] documents its result type.
    pub answer: Value,
}

/// A command for a nest. Each variant documents the type of its answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    /// Start these birds. Answer: the errors, as `Vec<String>`.
    Start(Vec<String>),
    /// Start these birds with one bulk call. Answer: `Bulk`.
    StartMany {
        /// The birds' names.
        names: Vec<String>,
        /// The deadline of the call.
        deadline: Duration,
    },
    /// Stop these birds with one bulk call. Answer: `Bulk`.
    StopMany(Vec<String>),
    /// Wait until this nest knows of at least this many birds in the flock. Answer: `()`.
    Await(usize),
    /// Wait until this nest no longer sees the named nest as up. Answer: `()`.
    AwaitGone(String),
    /// Stop this bird. Answer: `Result<(), String>`.
    Stop(String),
    /// Call each of these birds until it answers. Answer: `Vec<Answered>`.
    Call {
        /// The birds' names.
        names: Vec<String>,
        /// The deadline of each single call.
        deadline: Duration,
        /// How long to retry; with zero, each bird is called once.
        patience: Duration,
    },
    /// Call these birds continuously until the command `Quiet` arrives. Each call has a deadline of
    /// 5 s. Answer: `()`.
    Load(Vec<String>),
    /// End the continuous calls, and return their results. Answer: `Loaded`.
    Quiet,
    /// Call each of these `CheckpointingBird`s repeatedly for this long. Keep going until each has
    /// answered at least once. Answer: `BTreeMap<String, Kept>`.
    Keep {
        /// The birds' names. Birds that don't exist are started.
        names: Vec<String>,
        /// How long to keep calling.
        span: Duration,
    },
    /// The birds that run in this process, as its nest reports them. Answer: `Vec<String>`.
    Local,
    /// The number of bird actors in this process, counted without asking the nest. Answer: `usize`.
    Lives,
    /// Every bird that this nest knows, with the nest that owns it, if any. Answer:
    /// `BTreeMap<String, Option<String>>`.
    Birds,
    /// The nests that this nest sees. Answer: `Vec<NestSeen>`.
    Nests,
    /// The events so far as text, oldest first. Answer: `Vec<String>`.
    Events,
    /// Leave the flock. Answer: `Result<(), String>`.
    Leave,
    /// Start `CounterBird`s, each with a state of this many bytes. Answer: `Bulk`.
    StartTallies {
        /// The birds' names.
        names: Vec<String>,
        /// The size of each state.
        bytes: usize,
    },
    /// Call each of these `CounterBird`s until it answers; each call adds one to its count. Answer:
    /// `Vec<Raised>`.
    Raise {
        /// The birds' names.
        names: Vec<String>,
        /// The deadline of each single call.
        deadline: Duration,
        /// How long to retry; with zero, each bird is called once.
        patience: Duration,
    },
    /// Send each of these `CounterBird`s a cast that increments its count. Answer: `()`.
    Cast(Vec<String>),
    /// Call a `CounterBird`, which waits this long and then increments its count. Answer:
    /// `Result<Count, String>`.
    RaiseLate(String, Duration),
    /// Make each `CounterBird` store this many bytes derived from its name. Answer: the errors, as
    /// `Vec<String>`.
    Teach(Vec<String>, usize),
    /// Ask each `CounterBird` for the bytes that `Teach` gave it. Answer: the birds that fail or
    /// return other bytes, as `Vec<String>`.
    Examine(Vec<String>, usize),
    /// How many `CounterBird`s hatched in this process, and when. Answer: `Hatchings`.
    Hatchings,
    /// Wait until this many birds have moved away from this nest since the last `ForgetTravels`
    /// command. Answer: `()`.
    AwaitMoved(usize),
    /// Which birds moved from and to this nest since `ForgetTravels`. Answer: `Travels`.
    Travels,
    /// Reset the record of moves used by `Travels` and `AwaitMoved`. Answer: `()`.
    ForgetTravels,
    /// Send this `CounterBird` a call whose handler never finishes. Answer: `()`, once the handler
    /// has started.
    Stick {
        /// The bird's name.
        name: String,
        /// Whether the call blocks the bird's thread.
        block: bool,
    },
    /// Call these `CounterBird`s for this long, with a few concurrent callers that pause after each
    /// call. Answer: `Paced`.
    Pace {
        /// The birds' names.
        names: Vec<String>,
        /// How long to keep calling.
        span: Duration,
    },
    /// How many panics, rejected frames and warnings this process has had. Answer: `Health`.
    Health,
    /// A command for the `JournalBird` of this name.
    Journal(String, JournalCommand),
    /// Query the views of all `JournalBird`s: their numbers of lines, and their lines.
    /// Answer: `Result<[Viewed; 2], String>`.
    JournalViews,
    /// A command for the `MeterBird` with this id.
    Meter(u32, MeterCommand),
    /// A command for the `RelayBird`, or for this nest's listener.
    Relay(RelayCommand),
    /// Where the nest serves HTTP. Needs the feature `http`. Answer: `String`.
    HttpAddress,
}

/// A command for a `JournalBird`. The answer is a `Result<_, String>`, of `()` unless stated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum JournalCommand {
    /// Start the bird with this title.
    Start(String),
    /// Stop the bird.
    Stop,
    /// Delete the bird.
    Delete,
    /// Add a line with a keyed call. Result: the line's number, from 1.
    Write {
        /// The call's idempotency key.
        key: String,
        /// The text.
        line: String,
    },
    /// Make the bird add a line to another bird, through its outbox.
    Post {
        /// The receiver's name.
        to: String,
        /// The text. If it comes back, the sender adds it after `returned: `.
        line: String,
    },
    /// Make the bird add its title to this one, with a message that never gives up.
    Deliver(String),
    /// Add a line, and put it into a named map, too.
    Index(String),
    /// Start a job, whose result adds this line.
    Run(String),
    /// Start this job. Its result adds the line `KEY ran on NEST`. Result: the key.
    RunErrand(Errand),
    /// Make the bird ask another one to add a line, which that refuses if it is `forgery`. The answer
    /// adds the line `LINE: ANSWER`.
    Ask {
        /// The other bird's name.
        to: String,
        /// The text.
        line: String,
    },
    /// Call a method that changes the state and both maps, delivers a message, starts a job, sets a
    /// reminder, and then fails with `LINE is undone`.
    Spoil {
        /// The text for the maps and the job.
        line: String,
        /// The receiver of the message.
        to: String,
    },
    /// Make the bird set a reminder with a cron schedule, for each second. Its firings count as `chime`
    /// and `second chime`.
    Chime,
    /// Make the bird set a periodic reminder with this value.
    Remind(String),
    /// Make a fresh read. Result: `Journal`.
    Read,
    /// Follow the bird from now on, and be present under this name.
    Follow(String),
    /// What this nest has got from the bird's feed. Result: `Followed`.
    Followed,
}

/// A command for a `MeterBird`. The answer is a `Result<_, String>`, of `()` unless stated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum MeterCommand {
    /// Append this reading to the log, as the method `note` does for the inbox. A negative one is undone.
    Note(i64),
    /// Remove the readings before this position.
    Trim(u64),
    /// Start a job of which two run at once in the flock, and one of which ten begin in a second.
    Work,
    /// Wait until the bird has no job, and read its logs. Result: `Metered`.
    Read,
}

/// A command for the only `RelayBird`, or for the plain actor that listens on each nest. The answer is a
/// `Result<_, String>`, of `()` unless stated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum RelayCommand {
    /// Start the bird on a nest with this label.
    StartOn(String),
    /// Send the listener's recipient to the bird, which keeps it unless it has an equal one.
    Subscribe,
    /// Get the bird's recipients, and call each that is connected. Result: their nests, as `Vec<String>`.
    CallSubscribers,
    /// Make the listener join the group of which the bird is a member.
    Join,
    /// List the group. Result: the nest of each member, and its name if it is a bird, as
    /// `Vec<(String, Option<String>)>`.
    Members,
    /// Cast each of these numbers. The bird passes those that it gets on to its recipients.
    Cast(Route, Range<u32>),
    /// Call all members with this number. Result: the nests that they answer with, as `Vec<String>`.
    CallAll(u32),
    /// Call one member with this number. Result: the nest that it answers with, as a `String`.
    CallOne(u32),
    /// Take the numbers that the listener has got, the oldest first. Result: `Vec<u32>`.
    TakeHeard,
    /// Make the bird crash, and wait for the loss of its state. Result: the `Loss`, as a `String`.
    Crash,
}

/// Where a cast goes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Route {
    /// To the bird.
    Bird,
    /// To each recipient that the bird has, directly.
    Subscribers,
    /// To the group, as a broadcast.
    Group,
    /// To each member of the group, one by one.
    Members,
}

/// What a `MeterBird` has in its logs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Metered {
    /// The nest that runs the bird.
    pub nest: String,
    /// The readings, the oldest first.
    pub readings: Vec<i64>,
    /// When each of the jobs with two slots has run.
    pub narrow: Vec<Range<SystemTime>>,
    /// When each of the jobs with a rate has begun.
    pub paced: Vec<SystemTime>,
}

/// A job that only one nest can finish.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Errand {
    /// That nest.
    pub nest: String,
    /// What happens on all others.
    pub elsewhere: Hitch,
}

/// What keeps an [`Errand`] from ending.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Hitch {
    /// Its attempt never ends.
    AttemptHangs,
    /// Each attempt fails.
    AttemptFails,
    /// The attempt succeeds, but the bird's method refuses the result.
    ResultIsRefused,
}

/// How far a job has come.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JobSeen {
    /// How many attempts have begun.
    pub attempts: u32,
    /// Whether one is under way.
    pub is_running: bool,
}

/// All that a `JournalBird` holds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Journal {
    /// The bird's arguments.
    pub title: String,
    /// The nest that runs the bird.
    pub nest: String,
    /// The values of its map.
    pub lines: Vec<String>,
    /// The keys of its named map.
    pub index: Vec<String>,
    /// Number of messages in its outbox.
    pub outbox: usize,
    /// Its jobs, by their keys.
    pub jobs: BTreeMap<String, JobSeen>,
    /// Number of its reminders.
    pub reminders: usize,
    /// The reminders that have fired, each as `VALUE on NEST`.
    pub reminded: BTreeSet<String>,
}

/// What a query of a view has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Viewed {
    /// All rows, each as `BIRD: VALUE`.
    Rows(Vec<String>),
    /// The view lacks this many birds.
    Missing(u64),
}

/// A follower's view of a `JournalBird`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Followed {
    /// The lines of the last snapshot and of the events since.
    pub lines: Vec<String>,
    /// Number of lines that came as events.
    pub events: usize,
    /// Who is present.
    pub present: BTreeMap<String, ()>,
    /// Why the feed has ended.
    pub end: Option<String>,
}

/// The results of calls at a steady pace.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Paced {
    /// For each bird, the number of answered calls.
    pub answered: BTreeMap<String, u64>,
    /// For each bird, the number of failed calls. The bird may have counted some of them.
    pub failed: BTreeMap<String, u64>,
    /// Number of calls that were still pending long after their deadline.
    pub hung: u64,
    /// The latency of each answered call, in microseconds.
    pub took_us: Vec<u32>,
    /// The first error.
    pub first_failure: Option<String>,
}

/// The health of a nest's process.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Health {
    /// Number of panics, including caught ones.
    pub panics: u64,
    /// Number of frames and handshakes that the nest refused or skipped, according to its counters.
    pub noticed: u64,
    /// Number of `BadFrame`, `Refused`, `NameTaken` and `ClockSkew` events.
    pub warnings: u64,
}

/// The results of calling a `CheckpointingBird`.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Kept {
    /// Number of calls that the bird acknowledged.
    pub told: u64,
    /// Number of calls.
    pub asked: u64,
    /// The counter value that the bird returned in its last answer.
    pub last: u64,
}

impl Kept {
    /// Adds the results of later calls.
    pub const fn add(&mut self, later: Self) {
        let last = if later.told == 0 { self.last } else { later.last };
        *self = Self { told: self.told + later.told, asked: self.asked + later.asked, last };
    }

    /// Whether the bird's count is plausible: at least the number of acknowledged calls, and at
    /// most the number of all calls.
    pub const fn is_sound(&self) -> bool {
        self.told <= self.last && self.last <= self.asked
    }
}

/// The results of a bulk request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Bulk {
    /// The names for which the request succeeded.
    pub ok: Vec<String>,
    /// The names for which the request failed, each with its error.
    pub failed: Vec<(String, String)>,
}

/// The result of calling one bird.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Answered {
    /// The bird's name.
    pub name: String,
    /// The bird's answer, or the error of the last call.
    pub answer: Result<Voice, String>,
}

/// The result of calling one `CounterBird`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Raised {
    /// The bird's name.
    pub name: String,
    /// The bird's answer, or the error of the last call.
    pub told: Result<Count, String>,
    /// Number of calls that failed before this answer. The bird may have counted some of them.
    pub open: u64,
}

/// How many `CounterBird`s hatched in one process, and when.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Hatchings {
    /// Number of birds that hatched.
    pub count: u64,
    /// The time at which the last bird hatched, in microseconds since 1970.
    pub last_us: u64,
    /// The time at which the nest joined the flock, in microseconds since 1970.
    pub up_us: u64,
}

/// Which birds moved.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Travels {
    /// Birds that moved from this nest to another.
    pub gone: BTreeSet<String>,
    /// Birds that another nest handed over to this nest. Excludes birds recovered from a dead nest.
    pub come: BTreeSet<String>,
}

/// A bird's answer. It identifies the instance that handled the call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voice {
    /// The nest that runs the bird.
    pub nest: String,
    /// Identifies the instance in the whole flock.
    pub life: String,
}

/// The results of continuous calls.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Loaded {
    /// Number of answered calls.
    pub answered: usize,
    /// The errors of the failed calls.
    pub failed: Vec<String>,
}

/// One nest, as another nest sees it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NestSeen {
    /// The nest's name.
    pub name: String,
    /// Whether the nest is up, so that it can own birds.
    pub up: bool,
    /// Whether the nest is suspected of having failed. It will be declared dead unless it answers
    /// soon.
    pub suspected: bool,
}
