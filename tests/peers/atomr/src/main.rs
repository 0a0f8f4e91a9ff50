//! The benchmark program for atomr. A call is one `tell` in each direction. `ask_with` doesn't work
//! across processes, because it puts a channel into the message.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Context as _;
use atomr::core::prelude::*;
use atomr::remote::{RemoteSettings, RemoteSystem};
use peer::Role;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

#[derive(Serialize, Deserialize)]
struct Body {
    n: u64,
    #[serde(with = "serde_bytes")]
    data: Vec<u8>,
    /// Identifies the call, so that the answer finds its caller.
    id: u64,
    /// The path of the actor that receives all answers. Only the first call carries it.
    reply_to: Option<String>,
}

/// Sends each message back.
struct Echo {
    node: Arc<RemoteSystem>,
    answers: Option<ActorRef<Body>>,
}

#[async_trait]
impl Actor for Echo {
    type Msg = Body;

    async fn handle(&mut self, _: &mut Context<Self>, mut body: Body) {
        if let Some(path) = body.reply_to.take() {
            self.answers = self.node.actor_selection(&path);
        }
        if let Some(answers) = &self.answers {
            answers.tell(body);
        }
    }
}

/// Calls that wait for their answers.
#[derive(Default)]
struct Waiting {
    last: u64,
    open: HashMap<u64, oneshot::Sender<Body>>,
    reply_to: Option<String>,
}

/// Passes each answer to the caller that waits for it.
#[derive(Clone, Default)]
struct Answers(Arc<Mutex<Waiting>>);

impl Answers {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl Actor for Answers {
    type Msg = Body;

    async fn handle(&mut self, _: &mut Context<Self>, body: Body) {
        if let Some(caller) = self.waiting().open.remove(&body.id) {
            let _ = caller.send(body);
        }
    }
}

#[derive(Clone)]
struct Way {
    echo: ActorRef<Body>,
    answers: Answers,
}

impl peer::Call for Way {
    async fn call(&self, n: u64, data: Vec<u8>) -> anyhow::Result<(u64, Vec<u8>)> {
        let (caller, answer) = oneshot::channel();
        let body = {
            let mut waiting = self.answers.waiting();
            waiting.last += 1;
            let id = waiting.last;
            waiting.open.insert(id, caller);
            Body { n, data, id, reply_to: waiting.reply_to.take() }
        };
        self.echo.tell(body);
        let Body { n, data, .. } = answer.await?;
        Ok((n, data))
    }
}

async fn node(name: &str) -> anyhow::Result<Arc<RemoteSystem>> {
    let system = ActorSystem::create(name, atomr::config::Config::reference()).await?;
    let node =
        RemoteSystem::start(system, "127.0.0.1:0".parse()?, RemoteSettings::default()).await?;
    node.register_bincode::<Body>();
    Ok(Arc::new(node))
}

/// Starts an actor that other nodes can reach. Returns its path.
fn expose<A: Actor<Msg = Body>>(node: &RemoteSystem, props: Props<A>) -> anyhow::Result<String> {
    node.expose_actor(node.system.actor_of(props, "peer")?);
    Ok(format!("{}/user/peer", node.local_address))
}

fn main() -> anyhow::Result<()> {
    peer::runtime()?.block_on(async {
        match peer::role()? {
            Role::Callee => {
                let node = node("callee").await?;
                let shared = node.clone();
                let echo = Props::create(move || Echo { node: shared.clone(), answers: None });
                peer::serving(&expose(&node, echo)?)?;
                std::future::pending().await
            }
            Role::Caller(path) => {
                let node = node("caller").await?;
                let answers = Answers::default();
                let shared = answers.clone();
                let reply_to = expose(&node, Props::create(move || shared.clone()))?;
                answers.waiting().reply_to = Some(reply_to);
                let echo = node.actor_selection(&path).context("the actor's path is invalid")?;
                peer::calling(Way { echo, answers }, |task| drop(tokio::spawn(task))).await
            }
        }
    })
}
