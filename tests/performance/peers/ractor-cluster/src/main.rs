//! The benchmark program for ractor_cluster. The caller looks up an actor on another node by
//! process group, and sends it calls and casts.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use anyhow::{anyhow, bail};
use peer::Role;
use ractor::rpc::CallResult;
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort, pg};
use ractor_cluster::{BytesConvertable, NodeServer, NodeServerMessage, RactorClusterMessage};
use serde::{Deserialize, Serialize};

/// The shared secret of the two nodes.
const COOKIE: &str = "peers";

/// The process group of the called actor.
const GROUP: &str = "echo";

#[derive(Serialize, Deserialize)]
struct Body {
    n: u64,
    #[serde(with = "serde_bytes")]
    data: Vec<u8>,
}

impl BytesConvertable for Body {
    fn into_bytes(self) -> Vec<u8> {
        rmp_serde::to_vec(&self).expect("the message can be encoded")
    }

    // Panics on invalid bytes, because the trait's signature doesn't allow an error.
    fn from_bytes(bytes: Vec<u8>) -> Self {
        rmp_serde::from_slice(&bytes).expect("the other process sends valid messages")
    }
}

#[derive(RactorClusterMessage)]
enum Message {
    #[rpc]
    Ping(Body, RpcReplyPort<Body>),
    Note(Body),
    /// Asks how many notes the actor has handled.
    #[rpc]
    Arrived(RpcReplyPort<u64>),
}

struct Echo;

impl Actor for Echo {
    type Msg = Message;
    /// The number of handled notes.
    type State = u64;
    type Arguments = ();

    async fn pre_start(&self, me: ActorRef<Message>, (): ()) -> Result<u64, ActorProcessingErr> {
        pg::join(GROUP.into(), vec![me.get_cell()]);
        Ok(0)
    }

    async fn handle(
        &self,
        _: ActorRef<Message>,
        message: Message,
        notes: &mut u64,
    ) -> Result<(), ActorProcessingErr> {
        // Sending fails if the caller has stopped waiting.
        match message {
            Message::Ping(body, reply) => _ = reply.send(body),
            Message::Note(_body) => *notes += 1,
            Message::Arrived(reply) => _ = reply.send(*notes),
        }
        Ok(())
    }
}

#[derive(Clone)]
struct Way(ActorRef<Message>);

impl peer::Way for Way {
    async fn call(&self, n: u64, data: Vec<u8>) -> anyhow::Result<(u64, Vec<u8>)> {
        let answer = self.0.call(|reply| Message::Ping(Body { n, data }, reply), None).await;
        let Body { n, data } = answered(answer.map_err(|e| anyhow!("{e}"))?)?;
        Ok((n, data))
    }

    async fn cast(&self, n: u64, data: Vec<u8>) -> anyhow::Result<()> {
        self.0.cast(Message::Note(Body { n, data })).map_err(|e| anyhow!("{e}"))
    }

    async fn arrived(&self) -> anyhow::Result<u64> {
        answered(self.0.call(Message::Arrived, None).await.map_err(|e| anyhow!("{e}"))?)
    }
}

fn answered<T>(result: CallResult<T>) -> anyhow::Result<T> {
    match result {
        CallResult::Success(answer) => Ok(answer),
        CallResult::Timeout => bail!("no answer in time"),
        CallResult::SenderError => bail!("no answer"),
    }
}

async fn node(name: &str, port: u16) -> anyhow::Result<ActorRef<NodeServerMessage>> {
    let node = NodeServer::new(port, COOKIE.into(), name.into(), "localhost".into(), None, None)
        .with_listen_addr(IpAddr::V4(Ipv4Addr::LOCALHOST));
    let (node, _) = Actor::spawn(None, node, ()).await.map_err(|e| anyhow!("{e}"))?;
    Ok(node)
}

fn main() -> anyhow::Result<()> {
    let runtime = peer::runtime()?;
    runtime.block_on(async {
        let own = peer::free_address()?;
        match peer::role()? {
            Role::Callee => {
                let _node = node("callee", own.port()).await?;
                Actor::spawn(None, Echo, ()).await.map_err(|e| anyhow!("{e}"))?;
                peer::serving(&own.to_string())?;
                std::future::pending().await
            }
            Role::Caller(address) => {
                let node = node("caller", own.port()).await?;
                let met = ractor_cluster::client_connect(&node, address).await;
                met.map_err(|e| anyhow!("{e}"))?;
                let echo = loop {
                    match pg::get_members(&GROUP.into()).pop() {
                        Some(echo) => break echo,
                        // The connection isn't open yet.
                        None => tokio::time::sleep(Duration::from_millis(10)).await,
                    }
                };
                peer::calling_from_tasks(Way(ActorRef::from(echo))).await
            }
        }
    })
}
