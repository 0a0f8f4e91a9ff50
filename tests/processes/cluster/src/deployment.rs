//! A rolling deployment under load: each nest in turn is restarted. Meanwhile two client nests call
//! birds, but run none.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::call_ledger::CallLedger;
use crate::counter_bird::Count;
use crate::nest::{Nest, Pending};
use crate::nests::{Nests, agree};
use crate::poll::eventually;
use crate::protocol::{Bulk, Command, Kept, Orders, Raised};

/// Time-out of a single call.
const DEADLINE: Duration = Duration::from_secs(5);
/// How long a call is retried. This leaves the flock enough time to declare a frozen nest dead.
const PATIENCE: Duration = Duration::from_secs(30);
/// Time limit for recovery after a nest is replaced, killed or frozen. By then, each bird must have
/// exactly one instance again.
const REST: Duration = Duration::from_secs(20);
/// Time-out for a nest to end after SIGTERM.
const GONE: Duration = Duration::from_secs(40);

/// `KEEPERS` is the number of [`CheckpointingBird`](crate::checkpointing_bird::CheckpointingBird)s.
/// These birds are called continuously while a nest is killed. `KEEPING` is the duration of that
/// load.
const KEEPERS: usize = 20;
const KEEPING: Duration = Duration::from_secs(2);

/// Number of birds that each caller starts, calls and stops again in each round.
const GUESTS: usize = 8;

/// A flock whose nests are replaced under load. Most of its birds are
/// [`CounterBird`](crate::counter_bird::CounterBird)s, which move with their counts. A few are
/// [`CheckpointingBird`](crate::checkpointing_bird::CheckpointingBird)s, which keep a copy of their
/// state on another nest.
#[derive(Debug)]
pub struct Deployment {
    nests: Nests,
    callers: [Caller; 2],
    birds: Vec<String>,
    keepers: BTreeMap<String, Kept>,
}

impl Deployment {
    /// Starts a flock with `nests` nests and `birds` birds. The nests run `program`, and are named
    /// `nest-0`, `nest-1` and so on.
    ///
    /// # Panics
    /// If a check fails. All functions of this type may panic for this reason.
    #[track_caller]
    pub fn start(program: &'static str, nests: usize, birds: usize) -> Self {
        let mut all = Nests::of(program, nests);
        let names: Vec<String> = (0..birds).map(|n| format!("tally-{n:04}")).collect();
        let halves = names.split_at(birds / 2);
        let callers = [("caller-0", halves.0), ("caller-1", halves.1)].map(|(name, birds)| {
            all.join_as(name, |orders| Orders { weight: 0, ..orders });
            Caller::new(all.take(name), birds.to_vec())
        });
        let keepers: BTreeMap<_, _> =
            (0..KEEPERS).map(|n| (format!("keeper-{n}"), Kept::default())).collect();
        let birds = names.iter().chain(keepers.keys()).cloned().collect();
        let mut deployment = Self { nests: all, callers, birds, keepers };
        let round = deployment.keep(0, Duration::ZERO).wait();
        deployment.note_kept(round);
        deployment.rest();
        deployment
    }

    /// Stops a nest with SIGTERM, and starts a new one under the same name. No call may
    /// fail, and no state may be lost.
    #[track_caller]
    pub fn replace(&mut self, name: &str) {
        let failed = self.failed();
        let Self { nests, callers, .. } = self;
        while_in_use(callers, || {
            nests
                .terminate(name, GONE)
                .unwrap_or_else(|e| panic!("{name} didn't end after SIGTERM: {e:#}"));
            nests.join(name);
        });
        self.rest();
        assert_eq!(self.failed(), failed, "calls failed while {name} was replaced");
    }

    /// Kills a nest with SIGKILL, and starts a new one under the same name. The
    /// `CounterBird`s of the killed nest may lose their counts. No other bird may lose anything.
    #[track_caller]
    pub fn kill(&mut self, name: &str) {
        let homes = self.nests.one_life_each(&self.birds, REST);
        let keeping = self.keep(0, KEEPING);
        let Self { nests, callers, .. } = self;
        while_in_use(callers, || {
            nests.kill(name);
            nests.join(name);
        });
        self.note_kept(keeping.wait());
        self.rest_but(|bird| homes.get(bird).is_some_and(|home| home == name));
    }

    /// Freezes a nest until the others declare it dead and run its birds, then resumes it. Each
    /// bird's two instances must then merge into one, without losing any counted calls.
    #[track_caller]
    pub fn freeze(&mut self, name: &str) {
        let frozen = self.nests.take(name);
        frozen.signal("STOP");
        let Self { nests, callers, .. } = self;
        let given_up = |nest: &Nest| nest.ask::<()>(Command::AwaitGone(name.to_owned()));
        while_in_use(callers, || nests.all().for_each(given_up));
        callers.iter().for_each(|caller| given_up(&caller.nest));
        nests.one_life_each(&self.birds, REST);
        frozen.signal("CONT");
        self.nests.add(frozen);
        // Each of the frozen nest's birds now has two instances. Until they merge, either one may
        // answer.
        for caller in &mut self.callers {
            let raised = caller.raise();
            caller.call_ledger.note_parted(raised);
        }
        self.agree();
        self.nests.one_life_each(&self.birds, REST);
        for caller in &mut self.callers {
            eventually(REST, || {
                let raised = caller.raise();
                caller.call_ledger.merge(raised)
            });
        }
        self.rest();
    }

    /// Number of calls that failed and were retried.
    fn failed(&self) -> u64 {
        self.callers.iter().map(|caller| caller.call_ledger.open()).sum()
    }

    /// Waits until all nests agree and each bird runs exactly once, and checks that no state is
    /// lost.
    #[track_caller]
    fn rest(&mut self) {
        self.rest_but(|_| false);
    }

    /// Makes a caller call the `CheckpointingBird`s repeatedly for this long, at least once each.
    #[track_caller]
    fn keep(&self, caller: usize, span: Duration) -> Pending<BTreeMap<String, Kept>> {
        let names = self.keepers.keys().cloned().collect();
        self.callers[caller].nest.begin(Command::Keep { names, span })
    }

    fn note_kept(&mut self, round: BTreeMap<String, Kept>) {
        for (name, later) in round {
            self.keepers.entry(name).or_default().add(later);
        }
    }

    /// Like [`Self::rest`], but tolerates state loss in the birds that `may_forget` selects.
    #[track_caller]
    fn rest_but(&mut self, may_forget: impl Fn(&str) -> bool) {
        self.agree();
        self.nests.one_life_each(&self.birds, REST);
        for caller in &mut self.callers {
            caller.call_and_cast();
            caller.call_ledger.settle(&may_forget);
        }
        let round = self.keep(1, Duration::ZERO).wait();
        let mute = round.iter().find(|(_, kept)| kept.told == 0);
        assert!(mute.is_none(), "{mute:?} didn't answer");
        self.note_kept(round);
        let unsound = self.keepers.iter().find(|(_, kept)| !kept.is_sound());
        assert!(unsound.is_none(), "{unsound:?}");
        assert_eq!(self.nests.doubled(), [""; 0]);
        // Swap the callers' birds, so that each bird is called by both of them in turn.
        let [one, other] = &mut self.callers;
        std::mem::swap(&mut one.birds, &mut other.birds);
        std::mem::swap(&mut one.call_ledger, &mut other.call_ledger);
    }

    #[track_caller]
    fn agree(&self) {
        agree(self.nests.all().chain(self.callers.iter().map(|caller| &caller.nest)));
    }
}

/// Runs the closure `work` while both callers put load on the flock.
#[track_caller]
fn while_in_use(callers: &mut [Caller; 2], work: impl FnOnce()) {
    /// A drop guard that stops the callers. Without it, they would run forever if `work` panics.
    struct End<'a>(&'a AtomicBool);
    impl Drop for End<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Release);
        }
    }
    let end = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _end = End(&end);
        for caller in callers {
            scope.spawn(|| caller.work(&end));
        }
        work();
    });
}

/// A client nest that only calls birds on other nests. Also holds the results of those calls.
#[derive(Debug)]
struct Caller {
    nest: Nest,
    /// This caller's birds. Nobody else calls them, so their counts must match this caller's calls.
    birds: Vec<String>,
    call_ledger: CallLedger,
    guests: u64,
}

impl Caller {
    #[track_caller]
    fn new(nest: Nest, birds: Vec<String>) -> Self {
        start_tallies(&nest, &birds);
        Self { nest, birds, call_ledger: CallLedger::default(), guests: 0 }
    }

    /// Calls, starts and stops birds in rounds, until `end` is set. Always completes at least one
    /// round.
    fn work(&mut self, end: &AtomicBool) {
        loop {
            let ends = end.load(Ordering::Acquire);
            let raised = self.raise();
            self.call_ledger.note(raised);
            self.have_guests();
            if ends {
                return;
            }
        }
    }

    /// Calls each bird until it answers. Each call adds one to the bird's count.
    #[track_caller]
    fn raise(&self) -> Vec<Raised> {
        raise(&self.nest, &self.birds)
    }

    /// Calls each bird, sends it a cast, and calls it again. All nests are up, so every cast must
    /// arrive.
    #[track_caller]
    fn call_and_cast(&mut self) {
        let raised = self.raise();
        let cast = |Raised { name, told, .. }: &Raised| {
            let told = told.clone().map(|told| Count { count: told.count + 1, ..told });
            Raised { name: name.clone(), told, open: 0 }
        };
        let casts: Vec<Raised> = raised.iter().map(cast).collect();
        self.call_ledger.note(raised);
        self.nest.ask::<()>(Command::Cast(self.birds.clone()));
        self.call_ledger.note(casts);
        let raised = self.raise();
        self.call_ledger.note(raised);
    }

    /// Starts a few birds, calls each once, and stops them.
    #[track_caller]
    fn have_guests(&mut self) {
        let (nest, first) = (self.nest.name(), self.guests);
        let names: Vec<String> =
            (0..GUESTS).map(|n| format!("guest-{}-of-{nest}", first + n as u64)).collect();
        self.guests += GUESTS as u64;
        start_tallies(&self.nest, &names);
        raise(&self.nest, &names);
        let stopped: Bulk = self.nest.ask(Command::StopMany(names));
        assert!(
            stopped.failed.is_empty(),
            "{nest} couldn't stop these birds: {:?}",
            stopped.failed
        );
    }
}

#[track_caller]
fn start_tallies(nest: &Nest, names: &[String]) {
    let started: Bulk = nest.ask(Command::StartTallies { names: names.to_vec(), bytes: 1024 });
    assert!(
        started.failed.is_empty(),
        "{} couldn't start these birds: {:?}",
        nest.name(),
        started.failed
    );
}

#[track_caller]
fn raise(nest: &Nest, names: &[String]) -> Vec<Raised> {
    let names = names.to_vec();
    let raised: Vec<Raised> =
        nest.ask(Command::Raise { names, deadline: DEADLINE, patience: PATIENCE });
    let failed: Vec<_> = raised.iter().filter(|raised| raised.told.is_err()).collect();
    assert!(
        failed.is_empty(),
        "{} got no answer from {} birds, the first: {:?}",
        nest.name(),
        failed.len(),
        failed[0]
    );
    raised
}
