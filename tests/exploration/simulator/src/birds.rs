//! The birds of the scenarios. They log each call that they handle.
//!
//! - This file: birds that requests start and stop. They publish each call. Their argument is the
//!   number of the start request.
//! - `on_demand`: birds that calls start, with idle ends, reminders and checkpoints.
//! - `diary`: a durable bird on demand.
//! - `tenant`: a durable bird that requests start, stop and delete.

pub(super) mod diary;
pub(super) mod on_demand;
pub(super) mod tenant;

use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::Hears;
use flock_actix::calls::Reply;
use flock_actix::feeds::{Feed, PresenceChange, Publishes};
use flock_actix::{Bird, BirdRef, Hatching, bird};
use serde::{Deserialize, Serialize};

use super::ledger;
use super::panics::WANTED;

/// A bird's answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Noted {
    /// The ID of the call that the bird handled.
    pub(super) call: u64,
    /// Identifies the instance of the bird.
    pub(super) life: u64,
    /// How many calls and casts this instance has handled.
    pub(super) count: u64,
}

/// A call that the bird answers immediately. `padding` makes the message larger.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Noted")]
pub(super) struct Note {
    pub(super) call: u64,
    pub(super) padding: String,
}

/// A slow call. The bird keeps handling other messages in the meantime.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Noted")]
pub(super) struct SlowCall {
    pub(super) call: u64,
    pub(super) millis: u64,
}

/// A slow call. The bird handles no other messages in the meantime.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Noted")]
pub(super) struct BlockingCall {
    pub(super) call: u64,
    pub(super) millis: u64,
}

/// Makes the bird panic.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Noted")]
pub(super) struct Panic {
    pub(super) call: u64,
}

/// Asks for the snapshot with which a follower starts.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Position")]
pub(super) struct Peek;

/// A point in the history of a bird: its instance, and how many events the instance has published.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) life: u64,
    pub(super) count: u64,
}

/// A bird publishes this for each call and cast that it handles.
#[derive(Serialize, Deserialize)]
pub(super) struct Handled {
    pub(super) position: Position,
    padding: String,
}

/// Tracks one instance of a bird in the log. It is created when the bird has hatched, and dropped
/// with the actor.
struct Instance {
    number: u64,
    count: u64,
}

impl Instance {
    fn begin(hatching: &Hatching) -> Self {
        let (name, nest) = (hatching.name().as_str(), hatching.nest().as_str());
        let fence = hatching.fence().now();
        Self { number: ledger::life_begins(name, nest, hatching.why(), fence), count: 0 }
    }

    fn handle(&mut self, call: u64) -> Noted {
        self.count += 1;
        let noted = Noted { call, life: self.number, count: self.count };
        ledger::call_handled(noted);
        noted
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        ledger::life_ends(self.number);
    }
}

/// An instance of a bird that a request has started.
struct Life<B: Publishes> {
    instance: Instance,
    start: u64,
    feed: Feed<B>,
}

impl<B: Publishes<Event = Handled>> Life<B> {
    fn begin(start: u64, hatching: &Hatching) -> anyhow::Result<Self> {
        let (feed, instance) = (hatching.feed()?, Instance::begin(hatching));
        ledger::start_hatches(start, hatching.name().as_str());
        Ok(Self { instance, start, feed })
    }

    const fn position(&self) -> Position {
        Position { life: self.instance.number, count: self.instance.count }
    }

    fn handle(&mut self, call: u64) -> Noted {
        let noted = self.instance.handle(call);
        ledger::start_serves(self.start);
        // A few events are large, and a few are too large. These must not leave a gap.
        let bytes = match call % 397 {
            0 => 1 << 20,
            1 => 50_000,
            _ => 0,
        };
        ledger::published(self.position());
        self.feed.publish(&Handled { position: self.position(), padding: "-".repeat(bytes) });
        noted
    }
}

/// A bird that hatches immediately.
pub(super) struct Steady(Life<Self>);

/// A bird that is slow to hatch. One in four attempts to hatch it fails.
pub(super) struct Fussy(Life<Self>);

impl Bird for Steady {
    type Args = u64;

    async fn hatch(start: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Life::begin(start, bird).map(Self)
    }
}

impl Bird for Fussy {
    type Args = u64;

    async fn hatch(start: u64, bird: &Hatching) -> anyhow::Result<Self> {
        tokio::time::sleep(Duration::from_millis(ledger::below(300))).await;
        if ledger::below(4) == 0 {
            ledger::hatch_fails(bird.name().as_str(), bird.nest().as_str(), bird.why());
            anyhow::bail!("random failure");
        }
        Life::begin(start, bird).map(Self)
    }
}

macro_rules! hears_all {
    ($bird:ident as $name:literal) => {
        impl Actor for $bird {
            type Context = Context<Self>;
            fn started(&mut self, context: &mut Context<Self>) {
                self.0.feed.report_presence(context.address().recipient());
                context.run_interval(Duration::from_secs(1), |Self(life), _| {
                    let present = life.feed.present().into_keys().collect();
                    ledger::bird_sees(life.instance.number, present);
                });
            }
        }

        impl Publishes for $bird {
            type Event = Handled;
            type Presence = ();
        }

        impl Handler<PresenceChange<()>> for $bird {
            type Result = ();
            fn handle(&mut self, change: PresenceChange<()>, _: &mut Context<Self>) {
                ledger::bird_is_told(self.0.instance.number, &change);
            }
        }

        impl Handler<Peek> for $bird {
            type Result = MessageResult<Peek>;
            fn handle(&mut self, _: Peek, _: &mut Context<Self>) -> Self::Result {
                MessageResult(self.0.position())
            }
        }

        impl Handler<Note> for $bird {
            type Result = MessageResult<Note>;
            fn handle(&mut self, note: Note, _: &mut Context<Self>) -> Self::Result {
                assert!(note.padding.bytes().all(|b| b == letter(note.call)), "the padding of another call");
                MessageResult(self.0.handle(note.call))
            }
        }

        impl Handler<SlowCall> for $bird {
            type Result = ResponseFuture<Noted>;
            fn handle(&mut self, message: SlowCall, _: &mut Context<Self>) -> Self::Result {
                let noted = self.0.handle(message.call);
                Box::pin(async move {
                    tokio::time::sleep(Duration::from_millis(message.millis)).await;
                    noted
                })
            }
        }

        impl Handler<BlockingCall> for $bird {
            type Result = AtomicResponse<Self, Noted>;
            fn handle(&mut self, message: BlockingCall, _: &mut Context<Self>) -> Self::Result {
                let noted = self.0.handle(message.call);
                let pause = tokio::time::sleep(Duration::from_millis(message.millis));
                let answer = pause.into_actor(self).map(move |(), _, _| noted);
                AtomicResponse::new(Box::pin(answer))
            }
        }

        impl Handler<Panic> for $bird {
            type Result = MessageResult<Panic>;
            fn handle(&mut self, Panic { call }: Panic, _: &mut Context<Self>) -> Self::Result {
                self.0.handle(call);
                ledger::did(|did| did.panics += 1);
                std::panic::panic_any(WANTED);
            }
        }

        bird!($bird as $name { Note, SlowCall, BlockingCall, Panic, Peek });
    };
}

hears_all!(Steady as "steady");
hears_all!(Fussy as "fussy");

/// Whether this bird is of a species in this file. `expected_state` covers only these.
pub(super) fn is_started_by_request(bird: &str) -> bool {
    bird.starts_with("steady") || bird.starts_with("fussy")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Message {
    /// A `Note` message with this many bytes of padding.
    Note(usize),
    SlowCall(u64),
    BlockingCall(u64),
    Panic,
}

fn note(call: u64, bytes: usize) -> Note {
    Note { call, padding: char::from(letter(call)).to_string().repeat(bytes) }
}

/// The padding byte for this call. It depends on the call's ID, so a wrong byte reveals that the
/// payloads of two calls were mixed up.
const fn letter(call: u64) -> u8 {
    b'a' + (call % 26) as u8
}

/// A bird that handles all these messages.
pub(super) trait StartedByRequest:
    Bird<Args = u64> + Hears<Note> + Hears<SlowCall> + Hears<BlockingCall> + Hears<Panic>
{
}

impl StartedByRequest for Steady {}
impl StartedByRequest for Fussy {}

/// Sends a call immediately, without waiting for the returned future to be polled.
pub(super) fn send<B: StartedByRequest>(
    bird: &BirdRef<B>,
    call: u64,
    message: Message,
    within: Duration,
) -> Reply<Noted> {
    match message {
        Message::Note(bytes) => bird.send(note(call, bytes)).deadline(within).at_once(),
        Message::SlowCall(millis) => {
            bird.send(SlowCall { call, millis }).deadline(within).at_once()
        }
        Message::BlockingCall(millis) => {
            bird.send(BlockingCall { call, millis }).deadline(within).at_once()
        }
        Message::Panic => bird.send(Panic { call }).deadline(within).at_once(),
    }
}

pub(super) fn cast<B: StartedByRequest>(bird: &BirdRef<B>, call: u64, message: Message) {
    match message {
        Message::Note(bytes) => bird.do_send(note(call, bytes)),
        Message::SlowCall(millis) => bird.do_send(SlowCall { call, millis }),
        Message::BlockingCall(millis) => bird.do_send(BlockingCall { call, millis }),
        Message::Panic => bird.do_send(Panic { call }),
    }
}
