//! A job's progress counts in its favour, and the delays of its bird and its store don't count against it.

use std::time::Duration;

use actix::{AsyncContext as _, Context, WrapFuture as _};
use flock_actix::jobs::{
    Attempt, AttemptError, Done, FailureKind, Job, JobFailure, JobPolicy, JobProgress,
};
use flock_actix::{BirdRef, Hatch, Hatching, MethodError, Stored, species};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::bench::{Bench, Commits, Diary, HOUR, PATIENCE};

const SECOND: Duration = Duration::from_secs(1);
const PAGES: u32 = 50;

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Provider {
    /// Drops the connection after each page.
    Resets,
    /// Allows one page an hour, up to this page.
    Quota(u32),
    /// Makes each attempt begin at the first page, and fails after the second.
    Forgets,
    /// Sends ten pages a second.
    Streams,
    /// The same, and the job reports each line instead of storing checkpoints.
    Chatters,
}

#[derive(Serialize, Deserialize)]
struct Import<const IS_STRICT: bool>(Provider);

type Usual = Import<false>;
type Strict = Import<true>;

impl<const IS_STRICT: bool> Job for Import<IS_STRICT> {
    type Output = ();

    const POLICY: JobPolicy = if IS_STRICT {
        JobPolicy::new().attempts(2).at_once(1).timeout(Duration::from_secs(3))
    } else {
        JobPolicy::new()
    };

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        attempt.data::<Diary>()?.note(format!("begins {}", attempt.bird()));
        let last: u32 = attempt.last_checkpoint()?.unwrap_or(0);
        for page in last + 1..=PAGES {
            match self.0 {
                Provider::Resets => {
                    attempt.checkpoint(&page).await?;
                    return Err(AttemptError::passing("connection reset"));
                }
                Provider::Quota(most) => {
                    attempt.checkpoint(&page.min(most)).await?;
                    return Err(AttemptError::not_now(HOUR, "429"));
                }
                Provider::Forgets => {
                    attempt.checkpoint(&1).await?;
                    attempt.checkpoint(&2).await?;
                    return Err(AttemptError::passing("connection reset"));
                }
                Provider::Streams => attempt.checkpoint(&page).await?,
                Provider::Chatters => {
                    for line in 0..20_u32 {
                        attempt.report(line).await?;
                    }
                }
            }
            sleep(SECOND / 10).await;
        }
        Ok(())
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Outcome {
    attempts: u32,
    page: Option<u32>,
    result: Result<(), JobFailure>,
}

#[derive(Hatch)]
struct Importer {
    outcome: Stored<Option<Outcome>>,
    #[hatch(data)]
    diary: Diary,
}

#[species("importer", id = u64)]
impl Importer {
    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        anyhow::ensure!(id != 1 || !is_broken(bird.data()?), "it is broken");
        Self::fill(id, bird)
    }

    fn import(&mut self, provider: Provider) {
        self.outcome.run("import", Import::<false>(provider)).unwrap();
    }

    fn import_strictly(&mut self, provider: Provider) {
        self.outcome.run("import", Import::<true>(provider)).unwrap();
    }

    fn cancel(&mut self) -> Option<u32> {
        self.outcome.cancel_job("import");
        self.outcome.job_checkpoint("import").unwrap()
    }

    fn doze(&mut self, ctx: &mut Context<Self>) {
        ctx.wait(sleep(15 * SECOND).into_actor(self));
    }

    fn crash(&self) {
        panic!("a bug in the bird");
    }

    fn outcome(&self) -> Option<Outcome> {
        self.outcome.read().clone()
    }

    fn line(&self, _: JobProgress<Strict, u32>) {}

    fn imported(&mut self, done: Done<Usual>) -> Result<(), MethodError> {
        self.diary.note("offered");
        self.take(done);
        if is_broken(&self.diary) { Err("it is broken".into()) } else { Ok(()) }
    }

    fn imported_strictly(&mut self, done: Done<Strict>) {
        self.take(done);
    }
}

impl Importer {
    fn take<J: Job<Output = ()>>(&mut self, Done { attempts, result, .. }: Done<J>) {
        let page = self.outcome.job_checkpoint("import").unwrap();
        *self.outcome.write() = Some(Outcome { attempts, page, result });
    }
}

fn is_broken(diary: &Diary) -> bool {
    diary.lines("broken").len() > diary.lines("mended").len()
}

async fn importers() -> (Bench, [BirdRef<Importer>; 2]) {
    let bench = Bench::with(1, |nest| nest.species::<Importer>()).await;
    let birds = [1, 2].map(|id| bench.nest(0).by_id(id).unwrap());
    (bench, birds)
}

async fn outcome(bird: &BirdRef<Importer>) -> Outcome {
    bird.outcome().until_some().deadline(PATIENCE).await.unwrap()
}

#[simulated::test]
async fn a_job_that_gets_further_in_each_attempt_finishes_with_short_pauses() {
    let (bench, [reset, throttled]) = importers().await;
    reset.import(Provider::Resets).await.unwrap();
    throttled.import(Provider::Quota(PAGES)).await.unwrap();
    bench.flock.advance(PAGES * SECOND).await;
    assert_eq!(outcome(&reset).await.result, Ok(()));
    bench.flock.advance(72 * HOUR).await;
    assert_eq!(outcome(&throttled).await.result, Ok(()));
}

#[simulated::test]
async fn a_job_that_gets_no_further_gives_up_and_may_have_run() {
    let (bench, [circling, throttled]) = importers().await;
    circling.import(Provider::Forgets).await.unwrap();
    throttled.import(Provider::Quota(3)).await.unwrap();
    bench.flock.advance(72 * HOUR).await;
    for bird in [circling, throttled] {
        let failure = outcome(&bird).await.result.unwrap_err();
        assert_eq!((failure.kind, failure.may_have_run), (FailureKind::OutOfAttempts, true));
    }
}

#[simulated::test]
async fn progress_does_not_raise_a_number_of_attempts_that_the_policy_sets() {
    let (_bench, [bird, _]) = importers().await;
    bird.import_strictly(Provider::Resets).await.unwrap();
    let outcome = outcome(&bird).await;
    assert_eq!((outcome.attempts, outcome.page, outcome.result.is_err()), (2, Some(2), true));
}

#[simulated::test]
async fn the_method_for_the_result_reads_the_last_checkpoint_also_when_it_is_repeated() {
    let (mut bench, [_, bird]) = importers().await;
    bird.import(Provider::Streams).await.unwrap();
    sleep(SECOND).await;
    bench.diary.note("broken");
    let page = bird.cancel().await.unwrap().unwrap();
    bench.diary.has("offered", 2).await;
    bench.flock.restart_all().await;
    bench.diary.note("mended");
    assert_eq!(outcome(&bench.nest(0).by_id(2).unwrap()).await.page, Some(page));
}

#[simulated::test]
async fn waiting_for_the_commit_of_a_checkpoint_is_no_silence() {
    let (bench, [bird, _]) = importers().await;
    bird.import_strictly(Provider::Streams).await.unwrap();
    sleep(SECOND).await;
    bench.store.set(Commits::Wait);
    sleep(20 * SECOND).await;
    bench.store.set(Commits::Pass);
    let outcome = outcome(&bird).await;
    assert_eq!((outcome.attempts, outcome.result), (1, Ok(())));
}

#[simulated::test]
async fn an_attempt_whose_bird_is_locked_gives_up_its_slot_and_is_not_blamed() {
    let (bench, [locked, other]) = importers().await;
    locked.import_strictly(Provider::Streams).await.unwrap();
    for round in 1..=3 {
        bench.diary.has("begins importer-1", round).await;
        *bench.store.locked.lock().unwrap() = Some("importer-1");
        other.import_strictly(Provider::Streams).await.unwrap();
        bench.diary.has("begins importer-2", round).await;
        *bench.store.locked.lock().unwrap() = None;
    }
    assert_eq!(outcome(&locked).await.result, Ok(()));
}

#[simulated::test]
async fn an_attempt_whose_bird_cannot_hatch_gives_up_its_slot_and_is_not_blamed() {
    let (bench, [broken, other]) = importers().await;
    broken.import_strictly(Provider::Chatters).await.unwrap();
    for round in 1..=2 {
        bench.diary.has("begins importer-1", round).await;
        bench.diary.note("broken");
        broken.crash().await.unwrap_err();
        other.import_strictly(Provider::Streams).await.unwrap();
        bench.diary.has("begins importer-2", round).await;
        bench.diary.note("mended");
    }
    bench.diary.has("begins importer-1", 3).await;
    assert_eq!(outcome(&broken).await.result, Ok(()));
}

#[simulated::test]
async fn an_attempt_waits_for_a_bird_that_is_only_busy() {
    let (_bench, [bird, _]) = importers().await;
    bird.import_strictly(Provider::Streams).await.unwrap();
    bird.doze().deadline(PATIENCE).await.unwrap();
    let outcome = outcome(&bird).await;
    assert_eq!((outcome.attempts, outcome.result), (1, Ok(())));
}
