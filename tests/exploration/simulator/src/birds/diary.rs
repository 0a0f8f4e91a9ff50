//! A durable bird on demand. Each change adds a line to its state, and each answer has all lines.
//! It publishes each line.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::feeds::{Feed, Publishes};
use flock_actix::reminders::{Due, Retry};
use flock_actix::state::{StoredMap, Undelivered};
use flock_actix::{Bird, Flock, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};

use super::{Instance, Noted};
use crate::ledger;
use crate::panics::WANTED;
use crate::scenario_runner::system_time;

/// One change of a diary. The number is that of the first call that asked for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Line {
    Plain(u64),
    /// The turn that wrote this line panics.
    Doomed(u64),
    /// The turn has also put a letter for the diary with this id into the outbox.
    Sent(u64, u64),
    Received(u64),
    Returned(u64),
    /// The turn has also set a reminder for this time of the scenario.
    Planned(u64, u64),
    Reminded(u64),
    /// The first turn of a handler, whose last turn writes `Closed`.
    Opened(u64),
    Closed(u64),
}

/// Adds the line, if there is one.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "(Noted, Vec<Line>)")]
pub(crate) struct Visit {
    pub(crate) call: u64,
    pub(crate) line: Option<Line>,
}

/// Adds the line. Sent with a key, so the handler may run several times.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<Line>")]
pub(crate) struct KeyedWrite(pub(crate) Line);

/// Adds `Opened`, and `Closed` in a later turn. Sent with or without a key.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<Line>")]
pub(crate) struct TwoTurnWrite(pub(crate) u64);

/// Asks for the snapshot with which a follower starts.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<Line>")]
pub(crate) struct GetLines;

/// The value of a reminder whose handler writes in a later turn.
#[derive(Serialize, Deserialize)]
struct Slow(u64);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Letter(u64);

pub(crate) struct Diary {
    id: u64,
    instance: Instance,
    lines: Stored<Vec<Line>>,
    /// The same lines by their position, to check that the map commits with the state.
    copies: StoredMap<u64, Line>,
    feed: Feed<Self>,
    flock: Flock,
}

bird!(Diary as "diary", durable {
    Visit, KeyedWrite, TwoTurnWrite, GetLines, Letter, Undelivered<Letter> as "return",
    Due<u64> as "due", Due<Slow> as "slow"
});

impl Actor for Diary {
    type Context = Context<Self>;
}

impl Publishes for Diary {
    type Event = Line;
    type Presence = ();
}

impl ById for Diary {
    const PREFIX: &str = "diary-";
}

impl Bird for Diary {
    type Args = u64;

    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let (lines, copies) = (bird.state::<Vec<Line>>()?, bird.map::<u64, Line>()?);
        if !copies.read().values().eq(lines.read().iter()) {
            ledger::broken("I23", format!("the map of {} differs from its state", bird.name()));
        }
        let (feed, flock) = (bird.feed()?, bird.flock());
        Ok(Self { id, instance: Instance::begin(bird), lines, copies, feed, flock })
    }
}

impl Diary {
    fn write_later(&self, line: Line) -> impl ActorFuture<Self, Output = ()> + use<> {
        let pause = tokio::time::sleep(Duration::from_millis(ledger::below(400)));
        pause.into_actor(self).map(move |(), diary, _| diary.write(line))
    }

    fn write(&mut self, line: Line) {
        match line {
            Line::Sent(number, to) => {
                let to = self.flock.by_id::<Self>(to).expect("the id is valid");
                self.lines.send(&to, Letter(number)).expect("the outbox has room");
            }
            Line::Planned(number, at) => {
                let (name, at) = (number.to_string(), system_time(at));
                let set = match number % 3 {
                    0 => self.lines.remind_with(&name, at, &Slow(number)),
                    _ => self.lines.remind_with(&name, at, &number),
                };
                set.expect("the bird has few reminders");
            }
            _ => {}
        }
        ledger::line_written(self.instance.number, line);
        self.copies.insert(self.lines.read().len() as u64, line);
        self.lines.write().push(line);
        self.feed.publish(&line);
        if let Line::Doomed(_) = line {
            std::panic::panic_any(WANTED);
        }
    }
}

impl Handler<Visit> for Diary {
    type Result = MessageResult<Visit>;
    fn handle(&mut self, Visit { call, line }: Visit, _: &mut Context<Self>) -> Self::Result {
        let noted = self.instance.handle(call);
        line.into_iter().for_each(|line| self.write(line));
        MessageResult((noted, self.lines.read().clone()))
    }
}

impl Handler<KeyedWrite> for Diary {
    type Result = MessageResult<KeyedWrite>;
    fn handle(&mut self, KeyedWrite(line): KeyedWrite, _: &mut Context<Self>) -> Self::Result {
        self.write(line);
        MessageResult(self.lines.read().clone())
    }
}

impl Handler<TwoTurnWrite> for Diary {
    type Result = ResponseActFuture<Self, Vec<Line>>;
    fn handle(
        &mut self,
        TwoTurnWrite(number): TwoTurnWrite,
        _: &mut Context<Self>,
    ) -> Self::Result {
        self.write(Line::Opened(number));
        Box::pin(
            self.write_later(Line::Closed(number)).map(|(), diary, _| diary.lines.read().clone()),
        )
    }
}

impl Handler<GetLines> for Diary {
    type Result = MessageResult<GetLines>;
    fn handle(&mut self, _: GetLines, _: &mut Context<Self>) -> Self::Result {
        MessageResult(self.lines.read().clone())
    }
}

impl Handler<Letter> for Diary {
    type Result = ();
    fn handle(&mut self, Letter(number): Letter, _: &mut Context<Self>) {
        self.write(Line::Received(number));
    }
}

impl Handler<Undelivered<Letter>> for Diary {
    type Result = ();
    fn handle(&mut self, back: Undelivered<Letter>, _: &mut Context<Self>) {
        assert!(!back.may_have_arrived, "no letter is old enough for that");
        self.write(Line::Returned(back.message.0));
    }
}

impl Handler<Due<u64>> for Diary {
    type Result = Result<(), Retry>;
    fn handle(&mut self, due: Due<u64>, _: &mut Context<Self>) -> Self::Result {
        ledger::stored_reminder_fires(self.flock.name(), self.id, due.value);
        self.write(Line::Reminded(due.value));
        Ok(())
    }
}

impl Handler<Due<Slow>> for Diary {
    type Result = ResponseActFuture<Self, Result<(), Retry>>;
    fn handle(&mut self, due: Due<Slow>, _: &mut Context<Self>) -> Self::Result {
        ledger::stored_reminder_fires(self.flock.name(), self.id, due.value.0);
        Box::pin(self.write_later(Line::Reminded(due.value.0)).map(|(), _, _| Ok(())))
    }
}
