//! A bird with an outbox and a map.

use std::collections::BTreeMap;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{ById, Gone};
use flock_actix::calls::CallError;
use flock_actix::state::{OutboxError, StoredMap, Undelivered};
use flock_actix::{Bird, BirdRef, Flock, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};

use crate::bench::{Diary, PATIENCE, eventually};

/// The first id for which no clerk exists.
pub(crate) const NOBODY: u64 = 1000;

pub(crate) struct Clerk {
    id: u64,
    book: Stored<Book>,
    files: StoredMap<String, String>,
    flock: Flock,
    diary: Diary,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Book {
    pub(crate) numbers: Vec<u64>,
    /// For each message that came back: its receiver, its steps, and whether it may have arrived.
    pub(crate) returned: Vec<(String, Vec<Op>, bool)>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Op {
    Push(u64),
    /// Sends steps to a clerk through the outbox.
    Send(u64, Vec<Op>),
    /// Sends a message that can't return.
    SendChirp(u64),
    Put(String, String),
    /// Adds entries for these numbers, with values of this length.
    Fill(std::ops::Range<u64>, usize),
    Append(String, String),
    Remove(String),
    Clear,
    Panic,
    Stop,
    Delete,
    /// Runs these steps in a second turn of the same message.
    Then(Vec<Op>),
}

/// Runs the steps up to the first that fails.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Result<(), String>")]
pub(crate) struct Run(pub(crate) Vec<Op>);

/// The same, for an outbox.
#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Note(Vec<Op>);

#[derive(Debug, Message, Serialize, Deserialize)]
#[rtype(result = "Desk")]
pub(crate) struct Show;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Desk {
    pub(crate) book: Book,
    pub(crate) outbox: usize,
    pub(crate) file_count: usize,
    pub(crate) first_files: BTreeMap<String, String>,
}

bird!(Clerk as "clerk", durable { Run, Note, Show, Undelivered<Note> as "note-back" });

impl ById for Clerk {
    const PREFIX: &str = "clerk-";
}

impl Bird for Clerk {
    type Args = u64;

    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let diary = bird.data::<Diary>()?.clone();
        anyhow::ensure!(id < NOBODY, Gone);
        anyhow::ensure!(diary.lines(&format!("{id} is ill")).len() % 2 == 0, "the clerk is ill");
        if !diary.lines("keys are numbers").is_empty() {
            bird.map::<u64, String>()?;
        }
        Ok(Self { id, book: bird.state()?, files: bird.map()?, flock: bird.flock(), diary })
    }
}

impl Actor for Clerk {
    type Context = Context<Self>;
}

impl Clerk {
    fn run(&mut self, steps: Vec<Op>, ctx: &mut Context<Self>) -> Result<(), OutboxError> {
        let clerk = |id| self.flock.by_id::<Self>(id).unwrap();
        for step in steps {
            match step {
                Op::Push(number) => {
                    self.diary.note(format!("{} got {number}", self.id));
                    self.book.write().numbers.push(number);
                }
                Op::Send(to, steps) => self.book.send(&clerk(to), Note(steps))?,
                Op::SendChirp(to) => self.book.send(&clerk(to), flock_actix::calls::Chirp)?,
                Op::Put(key, value) => drop(self.files.insert(key, value)),
                Op::Fill(numbers, length) => {
                    numbers
                        .for_each(|n| drop(self.files.insert(n.to_string(), "x".repeat(length))));
                }
                Op::Append(key, more) => self.files.get_mut(key.as_str()).unwrap().push_str(&more),
                Op::Remove(key) => drop(self.files.remove(key.as_str())),
                Op::Clear => self.files.clear(),
                Op::Panic => panic!("on purpose"),
                Op::Stop => ctx.stop(),
                Op::Delete => self.book.delete(),
                Op::Then(_) => {}
            }
        }
        Ok(())
    }
}

impl Handler<Run> for Clerk {
    type Result = Result<(), String>;

    fn handle(&mut self, Run(steps): Run, ctx: &mut Context<Self>) -> Self::Result {
        self.run(steps, ctx).map_err(|error| format!("{error:?}"))
    }
}

/// Answers at once, unless the last step is [`Op::Then`].
pub(crate) struct Turns(Option<ResponseActFuture<Clerk, ()>>);

impl dev::MessageResponse<Clerk, Note> for Turns {
    fn handle(self, ctx: &mut Context<Clerk>, answer: Option<dev::OneshotSender<()>>) {
        match self.0 {
            Some(later) => dev::MessageResponse::<Clerk, Note>::handle(later, ctx, answer),
            None => dev::MessageResponse::<Clerk, Note>::handle((), ctx, answer),
        }
    }
}

impl Handler<Note> for Clerk {
    type Result = Turns;

    fn handle(&mut self, Note(steps): Note, ctx: &mut Context<Self>) -> Turns {
        self.run(steps.clone(), ctx).unwrap();
        let Some(Op::Then(later)) = steps.last().cloned() else { return Turns(None) };
        let pause = fut::wrap_future(tokio::time::sleep(Duration::from_millis(5)));
        Turns(Some(Box::pin(pause.map(|(), clerk: &mut Self, ctx| clerk.run(later, ctx).unwrap()))))
    }
}

impl Handler<Undelivered<Note>> for Clerk {
    type Result = ();

    fn handle(&mut self, back: Undelivered<Note>, _: &mut Context<Self>) {
        self.diary.note(format!("back: {}", back.why));
        self.book.write().returned.push((
            back.to.to_string(),
            back.message.0,
            back.may_have_arrived,
        ));
    }
}

impl Handler<Show> for Clerk {
    type Result = MessageResult<Show>;

    fn handle(&mut self, _: Show, _: &mut Context<Self>) -> Self::Result {
        let files = self.files.read();
        MessageResult(Desk {
            book: self.book.read().clone(),
            outbox: self.book.outbox_len(),
            file_count: files.len(),
            first_files: files.iter().take(10).map(|(k, v)| (k.clone(), v.clone())).collect(),
        })
    }
}

pub(crate) async fn order(
    clerk: &BirdRef<Clerk>,
    steps: impl IntoIterator<Item = Op>,
) -> Result<Result<(), String>, CallError> {
    clerk.send(Run(steps.into_iter().collect())).deadline(PATIENCE).await
}

/// Like [`order`], for steps that succeed.
pub(crate) async fn tell(clerk: &BirdRef<Clerk>, steps: impl IntoIterator<Item = Op>) {
    assert_eq!(order(clerk, steps).await, Ok(Ok(())));
}

pub(crate) async fn desk(clerk: &BirdRef<Clerk>) -> Desk {
    let mut desk = None;
    eventually(async || {
        desk = clerk.send(Show).fresh().await.ok();
        desk.is_some()
    })
    .await;
    desk.unwrap()
}

pub(crate) async fn settled(clerk: &BirdRef<Clerk>) -> Book {
    eventually(async || desk(clerk).await.outbox == 0).await;
    desk(clerk).await.book
}
