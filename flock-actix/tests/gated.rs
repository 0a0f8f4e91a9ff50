//! A counter whose handlers wait at named gates until the test opens them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use actix::prelude::*;
use flock_actix::{Bird, Hatching, bird};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::common::in_time;

fn gate(key: &str) -> Arc<Semaphore> {
    static GATES: Mutex<Option<HashMap<String, Arc<Semaphore>>>> = Mutex::new(None);
    let mut gates = GATES.lock().unwrap_or_else(PoisonError::into_inner);
    let new = || Arc::new(Semaphore::new(0));
    gates.get_or_insert_default().entry(key.into()).or_insert_with(new).clone()
}

/// Lets the handlers that wait at this gate go on. Each test needs its own `key`.
pub(crate) fn open(key: &str) {
    gate(key).add_permits(1);
}

/// Waits until a bird has begun to handle [`Atomic`] with this gate.
pub(crate) async fn reached(key: &str) {
    in_time(opened(format!("{key} reached"))).await;
}

async fn opened(key: String) {
    let _permit = gate(&key).acquire_owned().await;
}

pub(crate) struct Gated(u64);

impl Actor for Gated {
    type Context = Context<Self>;
}

impl Bird for Gated {
    type Args = ();
    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(0))
    }
}

/// Adds 1.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(crate) struct Now;
/// Answers with the present count once the gate opens.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(crate) struct Later(pub(crate) String);
/// Adds 100 once the gate opens.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(crate) struct ActLater(pub(crate) String);
/// Adds 1000 once the gate opens. The bird handles no other message meanwhile.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(crate) struct Atomic(pub(crate) String);

bird!(Gated as "gated" { Now, Later, ActLater, Atomic });

impl Handler<Now> for Gated {
    type Result = u64;
    fn handle(&mut self, _: Now, _: &mut Context<Self>) -> u64 {
        self.0 += 1;
        self.0
    }
}

impl Handler<Later> for Gated {
    type Result = ResponseFuture<u64>;
    fn handle(&mut self, Later(key): Later, _: &mut Context<Self>) -> Self::Result {
        let seen = self.0;
        Box::pin(async move {
            opened(key).await;
            seen
        })
    }
}

impl Handler<ActLater> for Gated {
    type Result = ResponseActFuture<Self, u64>;
    fn handle(&mut self, ActLater(key): ActLater, _: &mut Context<Self>) -> Self::Result {
        Box::pin(opened(key).into_actor(self).map(|(), me, _| {
            me.0 += 100;
            me.0
        }))
    }
}

impl Handler<Atomic> for Gated {
    type Result = AtomicResponse<Self, u64>;
    fn handle(&mut self, Atomic(key): Atomic, _: &mut Context<Self>) -> Self::Result {
        open(&format!("{key} reached"));
        AtomicResponse::new(Box::pin(opened(key).into_actor(self).map(|(), me, _| {
            me.0 += 1000;
            me.0
        })))
    }
}
