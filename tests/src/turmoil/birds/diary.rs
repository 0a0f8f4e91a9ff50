//! A durable bird on demand. Each change adds a line to its state, and each answer has all lines.

use actix::prelude::*;
use flock_actix::{Bird, ById, Due, Flock, Hatching, Retry, Stored, StoredMap, Undelivered, bird};
use serde::{Deserialize, Serialize};

use super::{Instance, Noted};
use crate::turmoil::ledger;
use crate::turmoil::panics::WANTED;
use crate::turmoil::scenario_runner::system_time;

/// One change of a diary. The number is that of the first call that asked for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::turmoil) enum Line {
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
}

/// Adds the line, if there is one.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "(Noted, Vec<Line>)")]
pub(in crate::turmoil) struct Visit {
    pub(in crate::turmoil) call: u64,
    pub(in crate::turmoil) line: Option<Line>,
}

/// Adds the line. Sent with a key, so the handler may run several times.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<Line>")]
pub(in crate::turmoil) struct Insist(pub(in crate::turmoil) Line);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Letter(u64);

pub(in crate::turmoil) struct Diary {
    instance: Instance,
    lines: Stored<Vec<Line>>,
    /// The same lines by their position, to check that the map commits with the state.
    copies: StoredMap<u64, Line>,
    flock: Flock,
}

bird!(Diary as "diary", durable {
    Visit, Insist, Letter, Undelivered<Letter> as "return", Due<u64> as "due"
});

impl Actor for Diary {
    type Context = Context<Self>;
}

impl ById for Diary {
    const PREFIX: &str = "diary-";
}

impl Bird for Diary {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let (lines, copies) = (bird.state::<Vec<Line>>()?, bird.map::<u64, Line>()?);
        if !copies.read().values().eq(lines.read().iter()) {
            ledger::broken("I23", format!("the map of {} differs from its state", bird.name()));
        }
        Ok(Self { instance: Instance::begin(bird), lines, copies, flock: bird.flock() })
    }
}

impl Diary {
    fn write(&mut self, line: Line) {
        match line {
            Line::Sent(number, to) => {
                let to = self.flock.by_id::<Self>(to).expect("the id is valid");
                self.lines.send(&to, Letter(number)).expect("the outbox has room");
            }
            Line::Planned(number, at) => {
                let set = self.lines.remind_with(&number.to_string(), system_time(at), &number);
                set.expect("the bird has few reminders");
            }
            _ => {}
        }
        ledger::line_written(self.instance.number, line);
        self.copies.insert(self.lines.read().len() as u64, line);
        self.lines.write().push(line);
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

impl Handler<Insist> for Diary {
    type Result = MessageResult<Insist>;
    fn handle(&mut self, Insist(line): Insist, _: &mut Context<Self>) -> Self::Result {
        self.write(line);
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
        self.write(Line::Reminded(due.value));
        Ok(())
    }
}
