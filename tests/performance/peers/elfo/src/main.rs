//! The benchmark program for elfo. Each caller is an actor, and sends to the direct address of an
//! actor on another node.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use elfo::messages::UpdateConfig;
use elfo::prelude::*;
use elfo::routers::{MapRouter, Outcome};
use elfo::{Addr, Topology, topology};
use peer::{Caller, Role};
use serde_json::{Value, json};
use tokio::sync::{Mutex, mpsc};

/// The most callers that a round can have. It is also the size of the callee's mailbox.
const CALLERS: usize = 256;

/// The key of the actor that executes the bench's requests. The callers have the keys above it.
const LEADER: usize = 0;

#[message(ret = Pong)]
struct Ping {
    n: u64,
    #[serde(with = "serde_bytes")]
    data: Vec<u8>,
}

#[message]
struct Pong {
    n: u64,
    #[serde(with = "serde_bytes")]
    data: Vec<u8>,
}

#[message]
struct Note {
    n: u64,
    #[serde(with = "serde_bytes")]
    data: Vec<u8>,
}

/// Asks how many notes the actor has handled.
#[message(ret = u64)]
struct Arrived;

/// The actor sends this back, which tells the sender its address.
#[message]
struct Hello;

fn main() -> anyhow::Result<()> {
    let topology = Topology::empty();
    peer::runtime()?.block_on(async {
        let network = match peer::role()? {
            Role::Callee => {
                topology.local("echo").mount(ActorGroup::new().exec(echo));
                let own = format!("tcp://{}", peer::free_address()?);
                peer::serving(&own)?;
                json!({ "listen": [own] })
            }
            Role::Caller(address) => {
                let group = topology.local("callers");
                group.route_to(&topology.remote("echo"), |_, _| topology::Outcome::Broadcast);
                group.mount(callers());
                json!({ "discovery": { "predefined": [address], "attempt_interval": "100ms" } })
            }
        };
        topology.local("system.network").mount(elfo::batteries::network::new(&topology));
        let configurer = elfo_configurer::fixture(&topology, config(network));
        topology.local("system.configurers").entrypoint().mount(configurer);
        Ok(elfo::init::try_start(topology).await?)
    })
}

/// Turns off compression, dumping and telemetry.
fn config(mut network: Value) -> Value {
    network["compression"] = json!({ "lz4": "Disabled" });
    let system = json!({
        "dumping": { "disabled": true },
        "telemetry": { "per_actor_group": false },
    });
    json!({ "common": { "system": system }, "system": { "network": network } })
}

async fn echo(mut ctx: Context) {
    ctx.set_mailbox_capacity(CALLERS);
    let mut notes = 0;
    while let Some(envelope) = ctx.recv().await {
        let sender = envelope.sender();
        msg!(match envelope {
            (Ping { n, data }, token) => ctx.respond(token, Pong { n, data }),
            Note => notes += 1,
            (Arrived, token) => ctx.respond(token, notes),
            Hello => drop(ctx.send_to(sender, Hello).await),
        });
    }
}

/// The leader, and the actors that it hands each round's callers to.
fn callers() -> Blueprint {
    let router = MapRouter::new(|envelope| {
        msg!(match envelope {
            UpdateConfig => Outcome::Multicast((LEADER..=CALLERS).collect()),
            _ => Outcome::Default,
        })
    });
    let (hand_out, waiting) = mpsc::unbounded_channel();
    let waiting = Arc::new(Mutex::new(waiting));
    ActorGroup::new().router(router).exec(move |ctx: Context<(), usize>| {
        let hand_out = hand_out.clone();
        let waiting = waiting.clone();
        async move {
            if *ctx.key() == LEADER {
                let led = lead(ctx, hand_out).await.inspect_err(|e| eprintln!("{e:#}"));
                std::process::exit(i32::from(led.is_err()));
            }
            loop {
                let Some((echo, caller)) = waiting.lock().await.recv().await else { return };
                caller.run(&Way { ctx: &ctx, echo }).await;
            }
        }
    })
}

async fn lead(
    mut ctx: Context<(), usize>,
    hand_out: mpsc::UnboundedSender<(Addr, Caller)>,
) -> anyhow::Result<()> {
    // Sending fails until the connection is open.
    while ctx.send(Hello).await.is_err() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let echo = loop {
        let envelope = ctx.recv().await.context("the node has ended")?;
        if envelope.is::<Hello>() {
            break envelope.sender();
        }
    };
    peer::calling(&Way { ctx: &ctx, echo }, |caller| drop(hand_out.send((echo, caller)))).await
}

struct Way<'a> {
    ctx: &'a Context<(), usize>,
    echo: Addr,
}

impl peer::Way for Way<'_> {
    async fn call(&self, n: u64, data: Vec<u8>) -> anyhow::Result<(u64, Vec<u8>)> {
        let Pong { n, data } = self.ctx.request_to(self.echo, Ping { n, data }).resolve().await?;
        Ok((n, data))
    }

    async fn cast(&self, n: u64, data: Vec<u8>) -> anyhow::Result<()> {
        self.ctx.send_to(self.echo, Note { n, data }).await.map_err(|e| anyhow!("{e}"))
    }

    async fn arrived(&self) -> anyhow::Result<u64> {
        Ok(self.ctx.request_to(self.echo, Arrived).resolve().await?)
    }
}
