//! The interfaces through which messages are sent.

use std::hint::black_box;

use actix::Addr;
use flock_actix::groups::{Group, Member};
use flock_actix::{BirdRef, Call, Cast, Flock, Router};

use super::birds::{Mirror, Relay};
use super::messages::{Note, Ping, Recipients};

/// An interface for calls, with the actor that it reaches.
#[derive(Clone)]
pub(super) enum CallWay {
    Actor(Way),
    /// Looks the bird up for each call.
    ByName(Flock, String),
    Relay(BirdRef<Relay>),
    PlainRelay(Addr<Relay>),
    OneOf(Group<Ping>),
    /// Only encodes and decodes the call and its answer, with rmp-serde.
    Codec,
}

impl CallWay {
    /// Returns `None` if the call has failed.
    pub(super) async fn call(&self, ping: Ping) -> Option<Ping> {
        match self {
            Self::Actor(Way::Plain(actor)) => actor.send(ping).await.ok()?,
            Self::Actor(Way::Bird(bird)) => bird.send(ping).await.ok()?,
            Self::Actor(Way::Router(router, bird)) => {
                router.send(Call::new(bird, ping)).await.ok()?.ok()?
            }
            Self::Actor(Way::Recipient(actor)) => actor.pings.send(ping).await.ok()?,
            Self::ByName(flock, name) => flock.bird::<Mirror>(name).ok()?.send(ping).await.ok()?,
            Self::Relay(relay) => relay.send(ping).await.ok()?,
            Self::PlainRelay(relay) => relay.send(ping).await.ok()?,
            Self::OneOf(group) => group.call_one(ping).await.ok()?,
            Self::Codec => recode(&recode(&ping)?),
        }
    }
}

fn recode(ping: &Ping) -> Option<Ping> {
    rmp_serde::from_slice(&black_box(rmp_serde::to_vec_named(ping).ok()?)).ok()
}

/// An interface for casts, with the actors that it reaches.
#[derive(Clone)]
pub(super) enum CastWay {
    Actor(Way),
    /// Plain actors on one thread, of which each gets a copy.
    List(Vec<Addr<Mirror>>),
    Broadcast {
        group: Group<Note>,
        members: Vec<Member<Note>>,
    },
}

impl CastWay {
    pub(super) fn receivers(&self) -> u64 {
        match self {
            Self::Actor(_) => 1,
            Self::List(actors) => actors.len() as u64,
            Self::Broadcast { members, .. } => members.len() as u64,
        }
    }

    pub(super) fn cast(&self, note: Note) {
        match self {
            Self::Actor(Way::Plain(actor)) => actor.do_send(note),
            Self::Actor(Way::Bird(bird)) => bird.do_send(note),
            Self::Actor(Way::Router(router, bird)) => router.do_send(Cast::new(bird, note)),
            Self::Actor(Way::Recipient(actor)) => actor.notes.do_send(note),
            Self::List(actors) => actors.iter().for_each(|actor| actor.do_send(note.clone())),
            Self::Broadcast { group, .. } => group.broadcast(note),
        }
    }

    /// Calls the last receiver, behind the casts so far. Returns `None` if the call has failed.
    pub(super) async fn end_window(&self) -> Option<()> {
        let end = Note(None);
        match self {
            Self::Actor(Way::Plain(actor)) => actor.send(end).await.ok(),
            Self::Actor(Way::Bird(bird)) => bird.send(end).await.ok(),
            Self::Actor(Way::Router(router, bird)) => {
                router.send(Call::new(bird, end)).await.ok()?.ok()
            }
            Self::Actor(Way::Recipient(actor)) => actor.notes.send(end).await.ok(),
            Self::List(actors) => actors.last()?.send(end).await.ok(),
            Self::Broadcast { members, .. } => members.last()?.send(end).await.ok(),
        }
    }
}

/// An interface to one actor, for both calls and casts.
#[derive(Clone)]
pub(super) enum Way {
    Plain(Addr<Mirror>),
    Bird(BirdRef<Mirror>),
    Router(Addr<Router>, BirdRef<Mirror>),
    Recipient(Recipients),
}
