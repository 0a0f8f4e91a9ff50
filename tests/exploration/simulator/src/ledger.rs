//! Logs all requests and calls of a scenario with their results, and writes the trace.
//!
//! Birds hatch from serialised arguments, so they can't be given a reference to the log. The log is
//! therefore thread-local, which works because a scenario runs in one thread.
//!
//! Some invariants are checked here, with each logged event. `rest` checks the others once the
//! flock has settled.
//!
//! - This file: the trace, the instances of birds, and requests (with `expected_state`).
//! - `calls`: calls and casts.
//! - `feeds`: followers and presence.
//! - `on_demand`: saves, checkpoints and reminders of birds that aren't durable.
//! - `diaries`: the answers of durable birds.
//! - `commits`: what the store has of them.
//! - `readers`: their followers.

mod calls;
mod commits;
mod diaries;
mod feeds;
mod on_demand;
mod readers;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Display, Write as _};

use flock_actix::birds::HatchWhy;
use flock_actix::in_memory::Fence;
use flock_proto::Rng;

use super::expected_state::{RequestKind, Requests, Times};
use super::{Broken, Tally};
use calls::Call;
pub(super) use calls::{
    call, call_ended, call_given_up, call_handled, called, host_freezes, next_call, open_calls,
    unnoted_call_ended,
};
pub(super) use commits::{committed, store_goes_back, stored_reminder_fires};
pub(super) use diaries::{
    DiaryCall, check_letters, diary_call_begins, diary_call_ends, diary_may_stop, line_written,
    set_stranger, set_wrong_clock, unanswered_line, unhandled_line,
};
pub(super) use feeds::{
    bird_is_told, bird_sees, count_present, feed_item, feed_violation, follower_begins,
    follower_ends, followers, followers_gone, published,
};
pub(super) use on_demand::{
    checkpoint_confirmed, double_fault, hoarder_hatches, lodger_changes, lodger_loads,
    lodger_saves, open_reminder, reminder_confirmed, reminder_fires, set_may_be_split,
};
pub(super) use readers::{
    check_readers, drop_readers, reader_begins, reader_behind, reader_ends, reader_gets,
};

/// The maximum number of times that a nest restarts a crashed bird within [`RESTART_WINDOW`].
const RESTARTS: usize = 5;

/// The time window of the restart limit [`RESTARTS`], in milliseconds.
const RESTART_WINDOW: u64 = 30_000;

thread_local! {
    static LEDGER: RefCell<Ledger> = RefCell::new(Ledger::new(0));
}

pub(super) struct Ledger {
    /// The simulated time in milliseconds, set by the scenario. The log can't use a host's clock:
    /// destructors still log events while a host crashes, and its clock is unavailable then.
    now: u64,
    rng: Rng,
    trace: String,
    broken: Option<Broken>,
    did: Tally,
    /// When the last network or host fault ended; `None` while a fault is active.
    calm_since: Option<u64>,
    /// When the last membership change (a nest joining or leaving) finished; `None` while one is in
    /// progress.
    steady_since: Option<u64>,
    /// If true, a bird must never run on two nests, even briefly.
    strict: bool,
    calls: BTreeMap<u64, Call>,
    last_call: u64,
    /// When the last freeze of each host ends.
    thaws: BTreeMap<String, u64>,
    lives: BTreeMap<u64, Life>,
    last_life: u64,
    /// For each bird and nest, the times at which the nest restarted the bird after crashes. The
    /// list is cleared when the bird starts on the nest for another reason, such as a move.
    restarts: BTreeMap<(String, String), Vec<u64>>,
    /// `(bird, nest)` pairs for which the bird's first hatch on that nest has failed. Flock retries
    /// such a hatch with the reason `Crash`, although no instance has crashed.
    retried: BTreeSet<(String, String)>,
    /// The fencing token of each bird's latest instance.
    fences: BTreeMap<String, Fence>,
    requests: Requests,
    feeds: feeds::Feeds,
    promises: on_demand::Promises,
    diaries: diaries::Diaries,
    commits: commits::Commits,
    readers: readers::Readers,
}

#[derive(Clone, Debug)]
struct Life {
    bird: String,
    nest: String,
}

impl Ledger {
    fn new(seed: u64) -> Self {
        Self {
            now: 0,
            rng: Rng::new(seed),
            trace: String::new(),
            broken: None,
            did: Tally::default(),
            calm_since: Some(0),
            steady_since: None,
            strict: true,
            calls: BTreeMap::new(),
            last_call: 0,
            thaws: BTreeMap::new(),
            lives: BTreeMap::new(),
            last_life: 0,
            restarts: BTreeMap::new(),
            retried: BTreeSet::new(),
            fences: BTreeMap::new(),
            requests: Requests::new(),
            feeds: feeds::Feeds::default(),
            promises: on_demand::Promises::default(),
            diaries: diaries::Diaries::default(),
            commits: commits::Commits::default(),
            readers: readers::Readers::default(),
        }
    }

    const fn times(&self) -> Times {
        Times { now: self.now, calm: self.calm_since, steady: self.steady_since }
    }

    fn note(&mut self, who: &str, what: impl Display) {
        let now = self.now;
        // Writing to a `String` can't fail.
        let _ = writeln!(self.trace, "{:>4}.{:03} {who:<7} {what}", now / 1000, now % 1000);
    }

    /// Checks that a nest doesn't restart a bird more often than the limit allows (invariant I12).
    fn count_restart(&mut self, bird: &str, nest: &str, why: HatchWhy) {
        let now = self.now;
        let is_first = self.retried.remove(&(bird.into(), nest.into()));
        let restarts = self.restarts.entry((bird.into(), nest.into())).or_default();
        if is_first || why != HatchWhy::Crash {
            return restarts.clear();
        }
        restarts.retain(|at| now - at < RESTART_WINDOW);
        restarts.push(now);
        let times = restarts.len();
        if times > RESTARTS {
            self.fail("I12", format!("{bird} was restarted {times} times within 30 s on {nest}"));
        }
    }

    fn fail(&mut self, invariant: &'static str, what: String) {
        self.note("BROKEN", format_args!("{invariant}: {what}"));
        let at = self.now;
        self.broken.get_or_insert(Broken { invariant, what, at });
    }
}

fn with<R>(act: impl FnOnce(&mut Ledger) -> R) -> R {
    LEDGER.with_borrow_mut(act)
}

/// Starts the log of a new scenario on this thread.
pub(super) fn begin(seed: u64) {
    with(|ledger| *ledger = Ledger::new(seed));
}

/// Ends the log. Returns the event counts, the first violation, and the trace.
pub(super) fn end() -> (Tally, Option<Broken>, String) {
    let ledger = LEDGER.replace(Ledger::new(0));
    (ledger.did, ledger.broken, ledger.trace)
}

pub(super) fn set_now(millis: u64) {
    with(|ledger| ledger.now = millis);
}

pub(super) fn now() -> u64 {
    with(|ledger| ledger.now)
}

/// A random number below `n`, for code that runs on the simulated hosts.
pub(super) fn below(n: u64) -> u64 {
    with(|ledger| ledger.rng.below(n))
}

pub(super) fn note(who: &str, what: impl Display) {
    with(|ledger| ledger.note(who, what));
}

pub(super) fn did(count: impl FnOnce(&mut Tally)) {
    with(|ledger| count(&mut ledger.did));
}

/// Records a violated invariant. If the log's `RefCell` is already borrowed, prints the violation
/// instead. That can happen when the panic hook calls this function.
pub(super) fn broken(invariant: &'static str, what: String) {
    LEDGER.with(|ledger| match ledger.try_borrow_mut() {
        Ok(mut ledger) => ledger.fail(invariant, what),
        Err(_) => eprintln!("{invariant}: {what}"),
    });
}

pub(super) fn is_broken() -> bool {
    with(|ledger| ledger.broken.is_some())
}

/// Records whether the network and all hosts are free of faults.
pub(super) fn set_calm(calm: bool) {
    with(|ledger| {
        let now = ledger.now;
        match ledger.calm_since {
            Some(since) if !calm => {
                ledger.requests.calm_ends(since, now);
                ledger.calm_since = None;
            }
            None if calm => ledger.calm_since = Some(now),
            _ => {}
        }
    });
}

/// Records whether the flock's members are stable: no nest is joining or leaving.
pub(super) fn set_steady(steady: bool) {
    with(|ledger| {
        let now = ledger.now;
        ledger.steady_since = steady.then(|| ledger.steady_since.unwrap_or(now));
    });
}

/// While `strict` is true, a bird must never run on two nests, even briefly.
pub(super) fn set_strict(strict: bool) {
    with(|ledger| {
        ledger.strict = strict;
        ledger.fences.clear();
        ledger.promises.begin_phase();
    });
}

pub(super) fn nest_died() {
    with(|ledger| ledger.requests.nest_died());
}

pub(super) fn nest_leaves() {
    with(|ledger| ledger.requests.nest_leaves());
}

/// Stops expecting results for a crashed host's pending calls and requests.
pub(super) fn users_gone(host: &str) {
    with(|ledger| ledger.callers_gone(host));
    askers_gone(host);
}

/// Records that nobody waits for the answers to this host's requests any more.
pub(super) fn askers_gone(host: &str) {
    with(|ledger| ledger.requests.askers_gone(host));
}

pub(super) fn requested(host: &str, bird: &str, kind: RequestKind) -> u64 {
    with(|ledger| {
        let number = ledger.requests.sent(host, bird, kind, ledger.times());
        ledger.note(host, format_args!("{kind:?} {bird} ({number})"));
        number
    })
}

pub(super) fn request_ended(number: u64, host: &str, outcome: Result<(), super::node::Refusal>) {
    with(|ledger| {
        let said = format!("{outcome:?}");
        let request = ledger.requests.ended(number, outcome, ledger.times());
        let Some((bird, kind, done)) = request else { return };
        ledger.note(host, format_args!("{kind:?} {bird} ({number}): {said}"));
        match kind {
            RequestKind::Start if done => ledger.did.starts += 1,
            RequestKind::Stop if done => ledger.did.stops += 1,
            _ => {}
        }
    });
}

/// Records that the bird of this start request has got an instance.
pub(super) fn start_hatches(start: u64, bird: &str) {
    with(|ledger| {
        ledger.note("", format_args!("{bird} is the bird of request {start}"));
        ledger.requests.hatches(start, bird);
    });
}

/// Records that the bird of this start request has handled a message.
pub(super) fn start_serves(start: u64) {
    with(|ledger| ledger.requests.serves(start));
}

/// At the end of a phase with only mild faults, checks that the answers to requests fit one order
/// (invariant I22). `living` lists the birds that exist.
pub(super) fn check_order(living: &BTreeSet<String>) {
    with(|ledger| match ledger.strict.then(|| ledger.requests.check_order(living)) {
        Some(Ok(requests)) => ledger.did.ordered += requests as u64,
        Some(Err(what)) => ledger.fail("I22", what),
        None => {}
    });
}

/// Records a failed hatch, so that its retry doesn't count as a restart.
pub(super) fn hatch_fails(bird: &str, nest: &str, why: HatchWhy) {
    if why != HatchWhy::Crash {
        with(|ledger| ledger.retried.insert((bird.into(), nest.into())));
    }
}

/// Records a new instance of a bird, checks the bird's restart limit, and returns the instance's
/// number.
///
/// In phases with only mild faults, there are two more checks. No other instance may be running,
/// and the fencing token must be greater than the previous one. If a nest restarts the bird
/// itself, an equal token is allowed too.
pub(super) fn life_begins(bird: &str, nest: &str, why: HatchWhy, fence: Fence) -> u64 {
    with(|ledger| {
        ledger.last_life += 1;
        let number = ledger.last_life;
        ledger.note(
            nest,
            format_args!("{bird} starts instance {number}: {why:?}, fence {}", fence.0),
        );
        let other = ledger.lives.iter().find(|(_, life)| life.bird == bird);
        if let Some((other, life)) = other
            && ledger.strict
        {
            let what = format!("{bird} runs on {nest}, and its instance {other} on {}", life.nest);
            ledger.fail("I1", what);
        }
        let last = ledger.fences.insert(bird.into(), fence).unwrap_or_default();
        let is_restart = matches!(why, HatchWhy::Crash | HatchWhy::Superseded);
        let grown = if is_restart { fence >= last } else { fence > last };
        if ledger.strict && !grown {
            let what = format!("{bird} got fence {} after {}: {why:?}", fence.0, last.0);
            ledger.fail("I11", what);
        }
        ledger.count_restart(bird, nest, why);
        match why {
            HatchWhy::Move => ledger.did.moves += 1,
            HatchWhy::NestLost => ledger.did.recoveries += 1,
            _ => {}
        }
        ledger.lives.insert(number, Life { bird: bird.into(), nest: nest.into() });
        number
    })
}

pub(super) fn life_ends(number: u64) {
    with(|ledger| {
        if let Some(life) = ledger.lives.remove(&number) {
            ledger.note(&life.nest, format_args!("{} ends instance {number}", life.bird));
        }
    });
}

/// For each bird, the nests that run it.
pub(super) fn nests_by_bird() -> BTreeMap<String, BTreeSet<String>> {
    with(|ledger| {
        let mut nests_by_bird: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for life in ledger.lives.values() {
            nests_by_bird.entry(life.bird.clone()).or_default().insert(life.nest.clone());
        }
        nests_by_bird
    })
}

/// The number of running instances. If it is greater than the number of birds in [`nests_by_bird`], a
/// bird runs more than once.
pub(super) fn lives() -> usize {
    with(|ledger| ledger.lives.len())
}

pub(super) fn open_request() -> Option<String> {
    with(|ledger| ledger.requests.open())
}

pub(super) fn grounded(bird: &str) {
    with(|ledger| ledger.requests.grounded(bird));
}

/// Ends a phase of the scenario. Maps each name to whether its bird should exist, omitting
/// uncertain names. `living` lists the birds that do exist.
pub(super) fn certain(living: &BTreeSet<String>) -> BTreeMap<String, bool> {
    with(|ledger| ledger.requests.end_phase(living, ledger.now))
}
