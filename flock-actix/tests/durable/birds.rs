//! The birds of these tests.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{ById, Gone};
use flock_actix::reminders::{Due, Reminder, Reminders, Retry, Schedule};
use flock_actix::turmoil;
use flock_actix::{Bird, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::bench::Diary;

/// A list of numbers, started on demand.
pub(crate) struct List {
    numbers: Stored<Vec<u64>>,
    diary: Diary,
    reminders: Reminders,
    pollers: Vec<oneshot::Sender<Vec<u64>>>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    Push(u64),
    /// Appends this many large numbers.
    Grow(usize),
    /// Answers the long polls.
    Announce,
    Panic,
    Stop,
    Delete,
    /// Sets a reminder that pushes its name, which is a number.
    Remind(u64, Duration),
    RemindEvery(u64, Duration),
    RemindWith(Duration, Job),
    Cancel(u64),
    /// Runs these steps in a timer.
    Later(Vec<Step>),
}

/// The value of a reminder.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) number: u64,
    /// The attempt that succeeds. It pushes the number in its second turn.
    pub(crate) succeeds_at: u32,
}

macro_rules! messages {
    ($($(#[$doc:meta])* $name:ident $fields:tt;)*) => {$(
        $(#[$doc])*
        #[derive(Debug, Message, Serialize, Deserialize)]
        #[rtype(result = "Vec<u64>")]
        pub(crate) struct $name $fields;
    )*};
}

messages! {
    /// Runs the steps in one turn. Like all these messages, it is answered with the list.
    Do(pub(crate) Vec<Step>);
    /// Runs the steps, and answers from a `ResponseFuture` after this time.
    DoThenWait(pub(crate) Vec<Step>, pub(crate) Duration);
    /// Runs the steps of two turns in a `ResponseActFuture`.
    InTwoTurns(pub(crate) Vec<Step>, pub(crate) Vec<Step>);
    /// Runs the steps of two turns in an `AtomicResponse`.
    Atomically(pub(crate) Vec<Step>, pub(crate) Vec<Step>);
    /// Waits for `Step::Announce`.
    LongPoll();
    /// Pushes a number, and notes when it is committed, all within an `AtomicResponse`.
    PushAndConfirm(pub(crate) u64);
    /// Sets a reminder through the handle that birds in memory use, and lists the reminders.
    RemindByHandle(pub(crate) u64, pub(crate) Duration);
}

bird!(List as "list", durable {
    Do, DoThenWait, InTwoTurns, Atomically, LongPoll, PushAndConfirm, RemindByHandle, Reminder, Due<Job>
});

impl ById for List {
    const PREFIX: &str = "list-";
}

impl Bird for List {
    type Args = u64;

    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let diary = bird.data::<Diary>()?.clone();
        diary.note(format!("hatch {id} {:?}", bird.why()));
        Ok(Self { numbers: bird.state()?, diary, reminders: bird.reminders(), pollers: Vec::new() })
    }
}

impl Actor for List {
    type Context = Context<Self>;
}

impl List {
    fn run(&mut self, steps: Vec<Step>, ctx: &mut Context<Self>) -> Vec<u64> {
        for step in steps {
            self.diary.note(format!("{step:?}"));
            match step {
                Step::Push(number) => self.numbers.write().push(number),
                Step::Grow(count) => self.numbers.write().extend(vec![u64::MAX; count]),
                Step::Announce => self
                    .pollers
                    .drain(..)
                    .for_each(|poller| drop(poller.send(self.numbers.read().clone()))),
                Step::Panic => panic!("on purpose"),
                Step::Stop => ctx.stop(),
                Step::Delete => self.numbers.delete(),
                Step::Remind(name, after) => self.numbers.remind(&name.to_string(), after).unwrap(),
                Step::RemindEvery(name, period) => {
                    let when = Schedule::after(period).every(period);
                    self.numbers.remind(&name.to_string(), when).unwrap();
                }
                Step::RemindWith(after, job) => {
                    self.numbers.remind_with("job", after, &job).unwrap()
                }
                Step::Cancel(name) => self.numbers.cancel_reminder(&name.to_string()),
                Step::Later(steps) => {
                    ctx.run_later(Duration::from_millis(1), |list, ctx| drop(list.run(steps, ctx)));
                }
            }
        }
        self.diary.note("turn");
        self.numbers.read().clone()
    }

    fn second_turn(steps: Vec<Step>) -> ResponseActFuture<Self, Vec<u64>> {
        let pause = fut::wrap_future(tokio::time::sleep(Duration::from_millis(5)));
        Box::pin(pause.map(|(), list: &mut Self, ctx| list.run(steps, ctx)))
    }
}

impl Handler<Do> for List {
    type Result = Vec<u64>;

    fn handle(&mut self, Do(steps): Do, ctx: &mut Context<Self>) -> Vec<u64> {
        self.run(steps, ctx)
    }
}

impl Handler<DoThenWait> for List {
    type Result = ResponseFuture<Vec<u64>>;

    fn handle(
        &mut self,
        DoThenWait(steps, time): DoThenWait,
        ctx: &mut Context<Self>,
    ) -> Self::Result {
        let numbers = self.run(steps, ctx);
        Box::pin(async move {
            tokio::time::sleep(time).await;
            numbers
        })
    }
}

impl Handler<InTwoTurns> for List {
    type Result = ResponseActFuture<Self, Vec<u64>>;

    fn handle(
        &mut self,
        InTwoTurns(first, second): InTwoTurns,
        ctx: &mut Context<Self>,
    ) -> Self::Result {
        self.run(first, ctx);
        Self::second_turn(second)
    }
}

impl Handler<Atomically> for List {
    type Result = AtomicResponse<Self, Vec<u64>>;

    fn handle(
        &mut self,
        Atomically(first, second): Atomically,
        ctx: &mut Context<Self>,
    ) -> Self::Result {
        self.run(first, ctx);
        AtomicResponse::new(Self::second_turn(second))
    }
}

impl Handler<LongPoll> for List {
    type Result = ResponseFuture<Vec<u64>>;

    fn handle(&mut self, _: LongPoll, _: &mut Context<Self>) -> Self::Result {
        let (poller, announced) = oneshot::channel();
        self.pollers.push(poller);
        let diary = self.diary.clone();
        Box::pin(async move {
            diary.note("polls");
            announced.await.unwrap()
        })
    }
}

impl Handler<PushAndConfirm> for List {
    type Result = AtomicResponse<Self, Vec<u64>>;

    fn handle(
        &mut self,
        PushAndConfirm(number): PushAndConfirm,
        ctx: &mut Context<Self>,
    ) -> Self::Result {
        let numbers = self.run(vec![Step::Push(number)], ctx);
        let committed = fut::wrap_future(self.numbers.committed());
        AtomicResponse::new(Box::pin(committed.map(|committed, list: &mut Self, _| {
            list.diary.note(format!("confirmed {committed:?}"));
            numbers
        })))
    }
}

impl Handler<RemindByHandle> for List {
    type Result = ResponseFuture<Vec<u64>>;

    fn handle(
        &mut self,
        RemindByHandle(name, after): RemindByHandle,
        _: &mut Context<Self>,
    ) -> Self::Result {
        let reminders = self.reminders.clone();
        Box::pin(async move {
            reminders.remind(name.to_string(), turmoil::now() + after).await.unwrap();
            reminders
                .list()
                .await
                .unwrap()
                .iter()
                .map(|reminder| reminder.name.parse().unwrap())
                .collect()
        })
    }
}

impl Handler<Reminder> for List {
    type Result = ();

    fn handle(&mut self, reminder: Reminder, _: &mut Context<Self>) {
        self.numbers.write().push(reminder.name.parse().unwrap());
        self.diary.note(format!("fired {}", reminder.name));
        if reminder.name == "666" {
            self.numbers.delete();
        }
        let is_early = self.diary.lines("fired 13").len() <= 2;
        assert!(reminder.name != "13" || !is_early, "this reminder panics twice");
    }
}

impl Handler<Due<Job>> for List {
    type Result = ResponseActFuture<Self, Result<(), Retry>>;

    fn handle(&mut self, due: Due<Job>, _: &mut Context<Self>) -> Self::Result {
        self.diary.note(format!("attempt {}", due.attempt));
        if due.attempt < due.value.succeeds_at {
            return Box::pin(fut::err("the printer is out of paper".into()));
        }
        Box::pin(Self::second_turn(vec![Step::Push(due.value.number)]).map(|_, _, _| Ok(())))
    }
}

/// A sum with an owner, which only `start` creates.
pub(crate) struct Vault {
    owner: String,
    nest: String,
    sum: Stored<u64>,
}

/// Adds to the sum. The answer is the owner, the sum and the nest.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "(String, u64, String)")]
pub(crate) struct Deposit(pub(crate) u64);

bird!(Vault as "vault", durable { Deposit });

impl Bird for Vault {
    type Args = String;

    async fn hatch(owner: String, bird: &Hatching) -> anyhow::Result<Self> {
        let diary = bird.data::<Diary>()?;
        diary.note(format!("vault {owner} {:?}", bird.why()));
        let mut sum: Stored<u64> = bird.state()?;
        if owner == "nobody" {
            *sum.write() += 1;
            anyhow::bail!("a vault needs an owner");
        }
        anyhow::ensure!(diary.lines("no hatches").is_empty(), "the vault is locked");
        anyhow::ensure!(diary.lines("all gone").is_empty(), Gone);
        Ok(Self { owner, nest: bird.nest().to_string(), sum })
    }
}

impl Actor for Vault {
    type Context = Context<Self>;
}

impl Handler<Deposit> for Vault {
    type Result = MessageResult<Deposit>;

    fn handle(&mut self, Deposit(amount): Deposit, _: &mut Context<Self>) -> Self::Result {
        if amount > 0 {
            *self.sum.write() += amount;
        }
        MessageResult((self.owner.clone(), *self.sum.read(), self.nest.clone()))
    }
}

/// A species that isn't durable, and has no messages.
pub(crate) struct Sparrow;

bird!(Sparrow as "sparrow" {});

impl Bird for Sparrow {
    type Args = bool;

    async fn hatch(wants_state: bool, bird: &Hatching) -> anyhow::Result<Self> {
        if wants_state {
            bird.state::<u64>()?;
        }
        Ok(Self)
    }
}

impl Actor for Sparrow {
    type Context = Context<Self>;
}
