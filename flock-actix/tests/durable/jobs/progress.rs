//! Reports, checkpoints, and calls that wait for an outcome.

use std::time::Duration;

use flock_actix::calls::CallError;
use flock_actix::feeds::{Feed, Follow, Publishes};
use flock_actix::jobs::{Attempt, AttemptError, Done, Job, JobPolicy, JobProgress};
use flock_actix::nests::NestName;
use flock_actix::{BirdRef, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::bench::{Bench, Commits, Diary, PATIENCE, eventually, is_held};

const SECOND: Duration = Duration::from_secs(1);

const TEXT: &str = "abcdefghijklmnopqrstuvwxyz";

/// Reports a letter each second, and stores a checkpoint after every ten.
#[derive(Serialize, Deserialize)]
struct Answer {
    /// The first attempt falls silent after this many letters.
    hangs_after: usize,
    copies: usize,
}

impl Job for Answer {
    type Output = String;

    const POLICY: JobPolicy = JobPolicy::new().attempts(2).timeout(Duration::from_secs(3));

    async fn run(self, attempt: Attempt) -> Result<String, AttemptError> {
        let mut text: String = attempt.last_checkpoint()?.unwrap_or_default();
        attempt.data::<Diary>()?.note(format!("begins with {}", text.len()));
        attempt.report(text.as_str()).await?;
        for letter in TEXT.chars().skip(text.len()) {
            if attempt.number() == 1 && text.len() == self.hangs_after {
                std::future::pending::<()>().await;
            }
            sleep(SECOND).await;
            text.push(letter);
            attempt.report(letter.to_string()).await?;
            if text.len().is_multiple_of(10) {
                attempt.checkpoint(&text).await?;
            }
        }
        Ok(text.repeat(self.copies))
    }
}

/// Reports as fast as it can, and tries what must be refused.
#[derive(Serialize, Deserialize)]
struct Flood;

impl Job for Flood {
    type Output = Vec<String>;

    async fn run(self, attempt: Attempt) -> Result<Vec<String>, AttemptError> {
        let large = "x".repeat(2 << 20);
        let refused = [attempt.checkpoint(&large).await, attempt.report(large).await];
        for number in 0..5000_u32 {
            attempt.report(number).await?;
        }
        Ok(refused.into_iter().filter_map(|result| Some(result.err()?.to_string())).collect())
    }
}

#[derive(Hatch)]
struct Chat {
    answer: Stored<Option<String>>,
    feed: Feed<Self>,
    nest: NestName,
    #[hatch(default)]
    draft: String,
    #[hatch(default)]
    numbers: Vec<u32>,
    #[hatch(data)]
    diary: Diary,
}

impl Publishes for Chat {
    /// Whether the text begins anew, and what is added.
    type Event = (bool, String);
    type Presence = ();
}

#[species("chat", id = u64)]
impl Chat {
    fn ask(&mut self, hangs_after: usize, copies: usize) -> Result<(), MethodError> {
        self.answer.run("answer", Answer { hangs_after, copies })?;
        Ok(())
    }

    fn flood(&mut self) -> Result<(), MethodError> {
        self.answer.run("flood", Flood)?;
        Ok(())
    }

    fn cancel(&mut self) -> String {
        self.answer.cancel_job("answer");
        self.draft.clone()
    }

    fn crash(&self) {
        panic!("a bug in the bird");
    }

    fn draft(&self) -> String {
        self.draft.clone()
    }

    fn checkpoint(&self) -> Option<String> {
        self.answer.job_checkpoint("answer").unwrap()
    }

    fn home(&self) -> String {
        self.nest.to_string()
    }

    fn outcome(&self) -> Option<String> {
        self.diary.note("read");
        self.answer.read().clone()
    }

    fn overwrite(&mut self) -> Option<String> {
        self.answer.write().replace("overwritten".into())
    }

    fn token(&mut self, progress: JobProgress<Answer>) {
        if progress.is_first {
            self.draft.clear();
        }
        self.draft += &progress.value;
        self.feed.publish(&(progress.is_first, progress.value));
    }

    fn answered(&mut self, done: Done<Answer>) {
        *self.answer.write() = Some(done.result.unwrap_or_else(|error| error.why));
    }

    fn number(&mut self, progress: JobProgress<Flood, u32>) {
        self.numbers.push(progress.value);
    }

    fn flooded(&mut self, done: Done<Flood>) {
        let is_in_order = self.numbers.iter().copied().eq(0..5000);
        *self.answer.write() = Some(format!("{is_in_order} {:?}", done.result));
    }
}

/// Two nests, and a bird on the second as the first sees it.
async fn remote_chat() -> (Bench, BirdRef<Chat>) {
    let bench = Bench::with(2, |nest| nest.species::<Chat>()).await;
    bench.flock.agree().await;
    let is_remote = |id: &u64| {
        bench.nest(0).nest_for::<Chat>(&format!("chat-{id}"), &[]).unwrap().as_str() == "nest-1"
    };
    let chat = bench.nest(0).by_id((0..).find(is_remote).unwrap()).unwrap();
    (bench, chat)
}

async fn outcome(chat: &BirdRef<Chat>) -> String {
    chat.outcome().until_some().deadline(2 * PATIENCE).await.unwrap()
}

async fn until_draft_has(chat: &BirdRef<Chat>, letters: usize) {
    eventually(async || chat.draft().await.is_ok_and(|draft| draft.len() >= letters)).await;
}

#[simulated::test]
async fn reports_arrive_in_order_before_the_result_and_cost_no_commit() {
    let (bench, chat) = remote_chat().await;
    chat.flood().await.unwrap().unwrap();
    let outcome = outcome(&chat).await;
    assert!(outcome.starts_with("true Ok([\"the checkpoint can't be stored: it has"), "{outcome}");
    assert!(outcome.contains("the report can't be sent"), "{outcome}");
    assert_eq!(bench.metric("flock_store_rows_total{operation=\"written\"}").await, 2.0);
}

#[simulated::test]
async fn a_follower_that_joins_in_mid_answer_sees_each_token_once_and_goes_back_to_the_checkpoint()
{
    let (bench, chat) = remote_chat().await;
    chat.ask(15, 1).await.unwrap().unwrap();
    until_draft_has(&chat, 5).await;
    let mut follower = chat.follow(ChatDraftMessage {}).await.unwrap();
    let mut texts = Vec::<String>::new();
    while texts.last().is_none_or(|text| text != TEXT) {
        match follower.next().await {
            Some(Follow::Start { snapshot, .. }) => texts.push(snapshot),
            Some(Follow::Event(event)) if event.0 => texts.push(event.1.clone()),
            Some(Follow::Event(event)) => *texts.last_mut().unwrap() += &event.1,
            other => panic!("{other:?}"),
        }
    }
    // The second attempt takes much longer than the time-out, but keeps reporting.
    assert_eq!(texts, [&TEXT[..15], TEXT]);
    assert_eq!(bench.diary.lines("begins"), ["begins with 0", "begins with 10"]);
}

#[simulated::test]
async fn after_a_kill_the_job_goes_on_from_its_checkpoint_and_the_waiter_gets_a_large_output() {
    let (mut bench, chat) = remote_chat().await;
    chat.ask(usize::MAX, 20_000).await.unwrap().unwrap();
    let mut waiter = Box::pin(outcome(&chat));
    assert!(is_held(&mut waiter).await);
    until_draft_has(&chat, 22).await;
    bench.flock.kill(1).await;
    assert_eq!(waiter.await, TEXT.repeat(20_000));
    assert_eq!(bench.diary.lines("begins"), ["begins with 0", "begins with 20"]);
}

#[simulated::test]
async fn a_bird_that_has_lost_the_reports_in_a_crash_gets_a_new_attempt() {
    let (bench, chat) = remote_chat().await;
    chat.ask(usize::MAX, 1).await.unwrap().unwrap();
    until_draft_has(&chat, 12).await;
    assert_eq!(chat.crash().await, Err(CallError::Crashed));
    assert_eq!((outcome(&chat).await, chat.draft().await.unwrap()), (TEXT.into(), TEXT.into()));
    assert_eq!(bench.diary.lines("begins"), ["begins with 0", "begins with 10"]);
}

#[simulated::test]
async fn a_bird_reads_the_checkpoint_of_its_job_until_that_has_ended() {
    let (_bench, chat) = remote_chat().await;
    chat.ask(usize::MAX, 1).await.unwrap().unwrap();
    assert_eq!(chat.checkpoint().await, Ok(None));
    until_draft_has(&chat, 12).await;
    assert_eq!(chat.checkpoint().await, Ok(Some(TEXT[..10].into())));
    outcome(&chat).await;
    assert_eq!(chat.checkpoint().await, Ok(None));
}

#[simulated::test]
async fn the_last_attempt_goes_on_although_its_bird_has_lost_the_reports() {
    let (bench, chat) = remote_chat().await;
    chat.ask(5, 1).await.unwrap().unwrap();
    until_draft_has(&chat, 12).await;
    assert_eq!(chat.crash().await, Err(CallError::Crashed));
    assert_eq!(outcome(&chat).await, TEXT);
    assert_eq!(bench.diary.lines("begins").len(), 2);
}

#[simulated::test]
async fn no_report_follows_a_cancellation_that_waits_for_its_commit() {
    let (bench, chat) = remote_chat().await;
    chat.ask(usize::MAX, 1).await.unwrap().unwrap();
    until_draft_has(&chat, 3).await;
    bench.store.set(Commits::Wait);
    let release = async {
        bench.store.holds().await;
        sleep(SECOND * 3 / 2).await;
        bench.store.set(Commits::Pass);
    };
    let (draft, ()) = tokio::join!(async { chat.cancel().await.unwrap() }, release);
    outcome(&chat).await;
    assert_eq!(chat.draft().await.unwrap(), draft);
}

#[simulated::test]
async fn a_waiter_is_answered_with_the_change_does_not_poll_and_holds_up_no_leave() {
    let (bench, chat) = remote_chat().await;
    assert_eq!(chat.outcome().until_some().deadline(4 * SECOND).await, Err(CallError::TimedOut));
    assert_eq!(bench.diary.lines("read").len(), 1);
    let waiter = tokio::spawn(chat.outcome().until_some());
    bench.diary.has("read", 2).await;
    let begun = Instant::now();
    bench.nest(1).leave().await.unwrap();
    assert_eq!(chat.home().await.unwrap(), "nest-0");
    bench.diary.has("read", 3).await;
    chat.overwrite().await.unwrap();
    assert_eq!(waiter.await.unwrap().unwrap(), "overwritten");
    assert!(begun.elapsed() < 2 * SECOND);
}

#[simulated::test]
async fn the_answer_to_a_waiter_whose_nest_has_left_does_not_count_as_lost() {
    let (bench, chat) = remote_chat().await;
    assert_eq!(chat.outcome().until_some().deadline(SECOND).await, Err(CallError::TimedOut));
    bench.nest(0).leave().await.unwrap();
    let home = bench.nest(1);
    eventually(async || home.nests().await.len() == 1).await;
    let chat = home.bird::<Chat>(chat.name().as_str()).unwrap();
    chat.overwrite().await.unwrap();
    assert_eq!(outcome(&chat).await, "overwritten");
    assert_eq!(home.counters().await.lost_answers, 0);
}

#[simulated::test]
async fn a_method_that_writes_is_refused_and_undone() {
    let (_bench, chat) = remote_chat().await;
    let error = chat.overwrite().until_some().await.unwrap_err();
    assert!(error.to_string().contains("a method that only reads"), "{error}");
    assert_eq!(chat.outcome().await, Ok(None));
}
