//! Two durable species that keep a list of numbers, and publish each. They have no code for storage.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{ById, HatchWhy};
use flock_actix::feeds::{Feed, Publishes};
use flock_actix::{Bird, Hatching, Stored, bird};
use flock_workloads::list::{View, Whole};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::protocol::{Action, Work};

pub(crate) const ORDERED_PANIC: &str = "the call asked for a panic";

/// How many instances in this process were superseded.
pub(crate) static SUPERSEDED: AtomicU64 = AtomicU64::new(0);

/// The pause between two turns of a handler. Commits and other calls fit into it.
const PAUSE: Duration = Duration::from_millis(1);

/// Starts on demand, and ends when it is idle.
pub(crate) struct Sleeper(List<Self>);

/// Is started by a request, and has no idle time.
pub(crate) struct Resident(List<Self>);

/// What the handler has seen, and the name of its nest.
pub(crate) type Answer = (View, String);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Answer")]
pub(crate) struct Plain(pub(crate) Work);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Answer")]
pub(crate) struct InFuture(pub(crate) Work);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Answer")]
pub(crate) struct InActorFuture(pub(crate) Work);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Answer")]
pub(crate) struct Atomic(pub(crate) Work);

bird!(Sleeper as "sleeper", durable { Plain, InFuture, InActorFuture, Atomic, Whole });
bird!(Resident as "resident", durable { Plain, InFuture, InActorFuture, Atomic, Whole });

impl ById for Sleeper {
    const PREFIX: &str = "sleeper-";
}

struct List<B: Publishes> {
    feed: Feed<B>,
    numbers: Stored<Vec<u64>>,
    nest: String,
}

impl<B: Publishes<Event = u64>> List<B> {
    fn hatch(bird: &Hatching) -> anyhow::Result<Self> {
        SUPERSEDED.fetch_add(u64::from(bird.why() == HatchWhy::Superseded), Ordering::Relaxed);
        Ok(Self { feed: bird.feed()?, numbers: bird.state()?, nest: bird.flock().name().into() })
    }

    fn act(&mut self, action: Action) {
        if let Some(number) = action.number() {
            self.numbers.write().push(number);
            self.feed.publish(&number);
        }
        assert!(!matches!(action, Action::AppendAndPanic(_)), "{ORDERED_PANIC}");
    }

    fn take_turn(&mut self, turn: u8, work: Work) {
        if turn == work.turn {
            self.act(work.action);
        }
    }

    fn answer(&self) -> Answer {
        (View::of(&self.numbers.read()), self.nest.clone())
    }
}

/// Implements the same handlers for each species.
macro_rules! keep_a_list {
    ($($species:ident),*) => {$(
        impl Actor for $species {
            type Context = Context<Self>;
        }

        impl Publishes for $species {
            type Event = u64;
            type Presence = ();
        }

        impl Bird for $species {
            type Args = usize;

            async fn hatch(_: usize, bird: &Hatching) -> anyhow::Result<Self> {
                List::hatch(bird).map(Self)
            }
        }

        impl $species {
            fn in_three_turns(&mut self, work: Work) -> ResponseActFuture<Self, Answer> {
                self.0.take_turn(0, work);
                let second = sleep(PAUSE).into_actor(self).then(move |(), bird, _| {
                    bird.0.take_turn(1, work);
                    sleep(PAUSE).into_actor(bird)
                });
                Box::pin(second.map(move |(), bird, _| {
                    bird.0.take_turn(2, work);
                    bird.0.answer()
                }))
            }
        }

        impl Handler<Plain> for $species {
            type Result = MessageResult<Plain>;

            fn handle(&mut self, Plain(work): Plain, _: &mut Context<Self>) -> Self::Result {
                self.0.act(work.action);
                MessageResult(self.0.answer())
            }
        }

        impl Handler<InFuture> for $species {
            type Result = ResponseFuture<Answer>;

            fn handle(&mut self, InFuture(work): InFuture, _: &mut Context<Self>) -> Self::Result {
                self.0.act(work.action);
                let answer = self.0.answer();
                Box::pin(async move {
                    for _ in 0..work.turn {
                        sleep(PAUSE).await;
                    }
                    answer
                })
            }
        }

        impl Handler<InActorFuture> for $species {
            type Result = ResponseActFuture<Self, Answer>;

            fn handle(&mut self, call: InActorFuture, _: &mut Context<Self>) -> Self::Result {
                self.in_three_turns(call.0)
            }
        }

        impl Handler<Atomic> for $species {
            type Result = AtomicResponse<Self, Answer>;

            fn handle(&mut self, Atomic(work): Atomic, _: &mut Context<Self>) -> Self::Result {
                AtomicResponse::new(self.in_three_turns(work))
            }
        }

        impl Handler<Whole> for $species {
            type Result = MessageResult<Whole>;

            fn handle(&mut self, _: Whole, _: &mut Context<Self>) -> Self::Result {
                MessageResult(self.0.numbers.read().clone())
            }
        }
    )*};
}

keep_a_list!(Sleeper, Resident);
