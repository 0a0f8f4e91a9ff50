//! Work that kills its process pauses ever longer, is listed, and takes no other work with it.

use std::time::Duration;

use flock_actix::jobs::{Attempt, AttemptError, Done, FailureKind, Job, JobPolicy};
use flock_actix::reminders::Due;
use flock_actix::testing::{TestClock, TestFlock};
use flock_actix::{Flock, Hatch, Hatching, MethodError, Stored, species};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::bench::{Bench, Commits, Diary, Valve, eventually};

/// The place in which a mine goes off.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Place {
    Nowhere,
    Job,
    Result,
    Reminder,
    Message,
    Hatch,
}

#[derive(Clone)]
struct Fuse {
    store: Valve,
    diary: Diary,
    clock: TestClock,
}

impl Fuse {
    /// The clock stays an hour ahead until the nest dies.
    fn set_clock_wrong_in(&self, place: Place) {
        if !self.diary.lines(&format!("the clock jumps in {place:?}")).is_empty() {
            self.clock.set_ahead(Duration::from_secs(3600));
        }
    }

    /// Nothing more is committed, and [`Site::supervise`] restarts the nest.
    fn die_if(&self, is_deadly: bool) {
        if is_deadly && self.diary.lines("mended").is_empty() {
            self.store.set(Commits::Fail);
            self.diary.note("died");
            self.clock.set_ahead(Duration::ZERO);
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Import(Place);

impl Job for Import {
    type Output = ();

    const POLICY: JobPolicy = JobPolicy::new().attempts(3);

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        sleep(Duration::from_millis(if self.0 == Place::Nowhere { 3000 } else { 300 })).await;
        let fuse = attempt.data::<Fuse>()?;
        fuse.die_if(self.0 == Place::Job);
        fuse.set_clock_wrong_in(self.0);
        Ok(())
    }
}

type Outcome = Result<(), (FailureKind, bool)>;

#[derive(Hatch)]
struct Mine {
    outcomes: Stored<Vec<Outcome>>,
    #[hatch(data)]
    fuse: Fuse,
    flock: Flock,
}

#[species("mine", id = u64)]
impl Mine {
    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let fuse = bird.data::<Fuse>()?;
        if !fuse.diary.lines("hatches are slow").is_empty() {
            sleep(Duration::from_millis(if id == 0 { 100 } else { 200 })).await;
        }
        fuse.die_if(id == 0 && !fuse.diary.lines("hatch is deadly").is_empty());
        if id == 0 {
            fuse.set_clock_wrong_in(Place::Hatch);
        }
        let mut mine = Self::fill(id, bird)?;
        if id == 0
            && !fuse.diary.lines("hatch reminds").is_empty()
            && mine.outcomes.read().is_empty()
        {
            mine.outcomes.remind_with("tidy", Duration::ZERO, &Place::Reminder)?;
        }
        Ok(mine)
    }

    fn lay(&mut self, place: Place) -> Result<(), MethodError> {
        match place {
            Place::Nowhere | Place::Job | Place::Result => {
                self.outcomes.run("import", Import(place))?;
            }
            Place::Reminder | Place::Hatch => {
                self.outcomes.remind_with("tidy", Duration::from_millis(300), &place)?;
            }
            Place::Message => {
                let other = self.flock.by_id::<Self>(100)?;
                for is_deadly in [false, false, true] {
                    self.outcomes.deliver(&other, Parcel { is_deadly })?;
                }
            }
        }
        Ok(())
    }

    fn tidy(&mut self, due: Due<Place>) {
        if due.value == Place::Hatch && self.fuse.diary.lines("mended").is_empty() {
            // The reminder must wake the bird after the restart, so set it again if it fires earlier.
            return self.lay(Place::Hatch).unwrap();
        }
        self.take(Ok(()), due.value == Place::Reminder);
    }

    fn imported(&mut self, done: Done<Import>) {
        let outcome = done.result.map_err(|error| (error.kind, error.may_have_run));
        self.take(outcome, done.job.0 == Place::Result);
    }

    #[message(type = Parcel)]
    fn unpack(&mut self, is_deadly: bool) {
        self.take(Ok(()), is_deadly);
    }
}

impl Mine {
    fn take(&mut self, outcome: Outcome, is_deadly: bool) {
        self.fuse.die_if(is_deadly);
        self.outcomes.write().push(outcome);
    }
}

/// One nest under a supervisor. Mine 0 is deadly, and the next ten have healthy jobs.
struct Site {
    bench: Bench,
    /// The number of the nest that runs.
    nest: usize,
    /// How long the supervisor waits after a death.
    outage: Duration,
}

impl Site {
    async fn new(place: Place) -> Self {
        let store = Valve::default();
        let diary = Diary::default();
        let fuse = Fuse { store: store.clone(), diary: diary.clone(), clock: TestClock::default() };
        let flock = TestFlock::with(1, move |nest| {
            nest.store(fuse.store.clone()).clock(&fuse.clock).data(fuse.clone()).species::<Mine>()
        });
        let mut bench = Bench { flock: flock.await, store, diary };
        for id in (0..=10).rev() {
            let mine = bench.nest(0).by_id::<Mine>(id).unwrap();
            mine.lay(if id == 0 { place } else { Place::Nowhere }).await.unwrap().unwrap();
        }
        if place == Place::Hatch {
            bench.diary.note("hatch is deadly");
            bench.flock.restart_all().await;
        }
        Self { bench, nest: 0, outage: Duration::from_secs(1) }
    }

    /// Restarts the nest after each death, for this long. Returns the number of deaths.
    async fn supervise(&mut self, seconds: u64) -> usize {
        let Self { bench, nest, outage } = self;
        let end = Instant::now() + Duration::from_secs(seconds);
        let mut deaths = 0;
        while Instant::now() < end {
            if bench.store.commits() == Commits::Fail {
                deaths += 1;
                bench.flock.kill(*nest).await;
                sleep(*outage).await;
                bench.store.set(Commits::Pass);
                *nest = bench.flock.start_nest("nest-0").await;
            }
            sleep(Duration::from_millis(20)).await;
        }
        deaths
    }

    async fn outcomes(&self, id: u64) -> Vec<Outcome> {
        let nest = self.bench.nest(self.nest);
        nest.stored_state(&nest.by_id::<Mine>(id).unwrap()).await.unwrap().unwrap_or_default()
    }

    async fn assert_healthy_jobs_have_finished(&self) {
        for id in 1..=10 {
            assert_eq!(self.outcomes(id).await, [Ok(())], "mine {id}");
        }
    }
}

#[simulated::test]
async fn a_deadly_job_gives_up_and_the_jobs_beside_it_finish() {
    let mut site = Site::new(Place::Job).await;
    // Two deaths don't count against the job, and three more use up its attempts.
    assert_eq!(site.supervise(90).await, 5);
    assert_eq!(site.outcomes(0).await, [Err((FailureKind::OutOfAttempts, true))]);
    site.assert_healthy_jobs_have_finished().await;
}

#[simulated::test]
async fn jobs_that_have_missed_their_isolated_runs_in_a_long_outage_do_not_share_one() {
    let mut site = Site::new(Place::Job).await;
    site.outage = Duration::from_secs(25);
    for id in 11..=13 {
        let mine = site.bench.nest(0).by_id::<Mine>(id).unwrap();
        mine.lay(Place::Job).await.unwrap().unwrap();
    }
    site.supervise(540).await;
    site.assert_healthy_jobs_have_finished().await;
}

/// The work is listed with these words. Once it is mended, the mine `taker` has this many outcomes.
async fn pauses_until_mended(place: Place, words: &str, taker: u64, count: usize) {
    let mut site = Site::new(place).await;
    let deaths = site.supervise(60).await;
    assert!((3..=8).contains(&deaths), "{deaths} deaths in the first minute");
    let deaths = site.supervise(60).await;
    assert!(deaths <= 2, "{deaths} deaths in the second minute");
    site.assert_healthy_jobs_have_finished().await;
    while !site.bench.problems().contains("its nest has died") {
        assert!(site.bench.diary.lines("died").len() < 20, "it is never listed");
        site.supervise(1).await;
    }
    assert!(site.bench.problems().contains(words), "{}", site.bench.problems());
    site.bench.diary.note("mended");
    site.supervise(400).await;
    assert_eq!(site.outcomes(taker).await, vec![Ok(()); count]);
    eventually(async || !site.bench.problems().contains("its nest has died")).await;
}

#[simulated::test]
async fn a_deadly_reminder_pauses_also_if_each_hatch_sets_it_anew() {
    let mut site = Site::new(Place::Reminder).await;
    site.bench.diary.note("hatch reminds");
    let deaths = site.supervise(60).await;
    assert!((3..=8).contains(&deaths), "{deaths} deaths in the first minute");
}

/// The work in `place` kills its nest, after the clock has jumped an hour ahead in `jump`.
async fn is_tried_again_soon(place: Place, jump: Place) {
    let mut site = Site::new(place).await;
    site.bench.diary.note(format!("the clock jumps in {jump:?}"));
    let deaths = site.supervise(60).await;
    assert!((3..=8).contains(&deaths), "{deaths} deaths in the first minute");
}

#[simulated::test]
async fn a_clock_that_is_ahead_does_not_prolong_the_pause_of_a_reminder() {
    is_tried_again_soon(Place::Reminder, Place::Hatch).await;
}

#[simulated::test]
async fn a_clock_that_is_ahead_does_not_prolong_the_pause_of_a_result() {
    is_tried_again_soon(Place::Result, Place::Result).await;
}

#[simulated::test]
async fn a_deadly_reminder_pauses_until_it_is_mended() {
    pauses_until_mended(Place::Reminder, "the reminder tidy of mine-0", 0, 1).await;
}

#[simulated::test]
async fn a_deadly_method_for_a_result_pauses_until_it_is_mended() {
    pauses_until_mended(Place::Result, "the job import of mine-0", 0, 1).await;
}

#[simulated::test]
async fn a_deadly_message_pauses_until_it_is_mended() {
    pauses_until_mended(Place::Message, "from mine-0 to mine-100", 100, 3).await;
}

#[simulated::test]
async fn a_bird_with_a_deadly_hatch_is_woken_ever_less_often_until_it_is_mended() {
    pauses_until_mended(Place::Hatch, "mine-0", 0, 1).await;
}

/// A healthy bird that is woken together with the deadly one is still hatching when the nest dies.
/// The pauses are random, so this needs a fixed seed.
#[simulated::test(virtual_only)]
async fn healthy_birds_do_not_stay_paused_with_a_bird_whose_hatch_is_deadly() {
    let mut site = Site::new(Place::Hatch).await;
    site.bench.diary.note("hatches are slow");
    site.bench.flock.kill(0).await;
    // All birds are due when the nest starts.
    sleep(Duration::from_secs(3)).await;
    site.nest = site.bench.flock.start_nest("nest-0").await;
    site.supervise(240).await;
    site.assert_healthy_jobs_have_finished().await;
}

/// After a death, the work in `place` gets a mark. Its nest leaves before that is committed.
async fn a_leave_is_no_death(place: Place) {
    let store = Valve::default();
    let diary = Diary::default();
    diary.note("mended");
    let fuse = Fuse { store: store.clone(), diary, clock: TestClock::default() };
    let mut flock = TestFlock::with(1, move |nest| {
        nest.store(fuse.store.clone()).data(fuse.clone()).species::<Mine>()
    })
    .await;
    flock.nest(0).by_id::<Mine>(0).unwrap().lay(place).await.unwrap().unwrap();
    flock.kill(0).await;
    sleep(Duration::from_secs(1)).await;
    store.memory.set_delay(Duration::from_millis(200));
    flock.start_nest("nest-0").await;
    let has_mark = |record: &[u8]| String::from_utf8_lossy(record).contains("its nest has died");
    eventually(async || store.last.lock().unwrap().iter().any(|write| has_mark(&write.row.record)))
        .await;
    flock.nest(1).leave().await.unwrap();
    flock.kill(1).await;
    assert!(!has_mark(&store.row("mine-0").await.unwrap().record));
    store.memory.set_delay(Duration::ZERO);
    flock.start_nest("nest-0").await;
    let nest = flock.nest(2);
    let mine = nest.by_id::<Mine>(0).unwrap();
    let outcomes = async || -> Option<Vec<Outcome>> { nest.stored_state(&mine).await.unwrap() };
    eventually(async || outcomes().await == Some(vec![Ok(())])).await;
}

#[simulated::test]
async fn a_leave_does_not_count_as_a_death_of_a_reminder() {
    a_leave_is_no_death(Place::Reminder).await;
}

#[simulated::test]
async fn a_leave_does_not_count_as_a_death_of_a_result() {
    a_leave_is_no_death(Place::Result).await;
}
