//! Clients that start, call, stop and delete a durable bird again and again, each time through a random
//! nest. Each client has a name to itself, so it knows what each answer must be (invariant I25).

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use flock_actix::Flock;
use flock_actix::calls::CallError;
use flock_actix::requests::RequestError;
use tokio::sync::oneshot::Receiver;

use super::birds::tenant::{Rent, Tenant};
use super::node::{Node, Stage};
use super::{ledger, store};

const LIFECYCLE_CLIENTS: usize = 2;

/// The clients of one phase. They belong to no host, so they outlive crashes.
#[derive(Default)]
pub(super) struct LifecycleClients {
    tasks: Vec<Pin<Box<dyn Future<Output = ()>>>>,
    shared: Rc<Shared>,
}

#[derive(Default)]
struct Shared {
    nodes: Vec<Node>,
    is_over: Cell<bool>,
    /// The names that had a bird before, and whose start is open.
    restarting: RefCell<BTreeSet<String>>,
}

impl LifecycleClients {
    pub(super) fn begin(nodes: &[Node]) -> Self {
        let shared = Rc::new(Shared { nodes: nodes.into(), ..Shared::default() });
        let tasks =
            (0..LIFECYCLE_CLIENTS).map(|id| Box::pin(run_lifecycles(shared.clone(), id)) as _);
        Self { tasks: tasks.collect(), shared }
    }

    pub(super) fn step(&mut self) {
        let mut task = Context::from_waker(Waker::noop());
        self.tasks.retain_mut(|task_future| task_future.as_mut().poll(&mut task).is_pending());
    }

    /// Lets the clients begin no further round. Returns whether all have ended.
    pub(super) fn finish(&self) -> bool {
        self.shared.is_over.set(true);
        self.tasks.is_empty()
    }

    /// A host on which a bird hatches under a name that was used before.
    pub(super) fn hatching_host(&self) -> Option<usize> {
        let (mut nests_by_bird, names) = (ledger::nests_by_bird(), self.shared.restarting.borrow());
        let nests = names.iter().find_map(|name| nests_by_bird.remove(name))?;
        self.shared
            .nodes
            .iter()
            .position(|node| node.stage() == Stage::Up && nests.contains(node.name()))
    }
}

async fn run_lifecycles(shared: Rc<Shared>, id: usize) {
    while !shared.is_over.get() {
        let name = format!("tenant-{id}-{}", ledger::now());
        // A request that has failed may still take effect, so the client takes another name then.
        Lifecycle { shared: shared.clone(), name, ..Lifecycle::default() }.run().await;
        pause(500).await;
    }
}

/// What a client knows about one name. Its methods return `None` if a request has failed.
#[derive(Default)]
struct Lifecycle {
    shared: Rc<Shared>,
    name: String,
    last_number: u64,
    /// The last answer since the last deletion.
    kept: Vec<u64>,
    /// The numbers that were answered before a deletion.
    erased: Vec<u64>,
}

impl Lifecycle {
    async fn run(&mut self) -> Option<()> {
        self.start().await?;
        loop {
            for _ in 0..=ledger::below(2) {
                self.pay().await?;
                pause(1_300).await;
            }
            if self.shared.is_over.get() {
                return Some(());
            }
            match ledger::below(5) {
                0..=1 => self.stop_and_start().await?,
                2..=3 => self.delete_and_start().await?,
                _ => self.overtake_a_deletion().await?,
            }
        }
    }

    async fn stop_and_start(&mut self) -> Option<()> {
        let stop = self.ask(self.node()?, "Stop", async |nest, name| nest.stop(name).await);
        stop.await.ok()?.ok()?;
        self.start_again().await
    }

    async fn delete_and_start(&mut self) -> Option<()> {
        self.delete(self.node()?).await.ok()?.ok()?;
        self.erased.append(&mut self.kept);
        ledger::did(|did| did.deletions += 1);
        self.start_again().await
    }

    /// Starts the next bird once the row is erased, while the deleting nest may not know that yet.
    async fn overtake_a_deletion(&mut self) -> Option<()> {
        let (node, end) = (self.node()?, ledger::now() + 1_000);
        let store = node.store()?;
        store.inject(store::Fault::Hangs, 500);
        let deletion = self.delete(node);
        until(|| store.has_erased(&self.name) || ledger::now() >= end).await;
        store.has_erased(&self.name).then_some(())?;
        self.erased.append(&mut self.kept);
        self.start_again().await?;
        self.pay().await?;
        ledger::did(|did| did.overtaken_deletions += u64::from(deletion.is_empty()));
        // Whatever its outcome is, the deletion has had its one effect.
        drop(deletion.await);
        Some(())
    }

    fn delete(&self, node: &Node) -> Receiver<Result<(), RequestError>> {
        self.ask(node, "Delete", async |nest, name| nest.delete(name).await)
    }

    async fn start_again(&self) -> Option<()> {
        pause(100).await;
        self.shared.restarting.borrow_mut().insert(self.name.clone());
        let started = self.start().await;
        self.shared.restarting.borrow_mut().remove(&self.name);
        started.inspect(|()| ledger::did(|did| did.reused_names += 1))
    }

    async fn start(&self) -> Option<()> {
        let millis = ledger::below(300);
        let start = self.ask(self.node()?, "Start", async move |nest, name| {
            nest.start::<Tenant>(name, millis).await.map(drop)
        });
        start.await.ok()?.ok()
    }

    /// Calls the bird until it answers, and checks the answer.
    async fn pay(&mut self) -> Option<()> {
        loop {
            self.last_number += 1;
            let rent = Rent(self.last_number);
            let call = self.ask(self.node()?, "Call", async |nest, name| {
                nest.bird::<Tenant>(name).expect("the name is valid").send(rent).await
            });
            let wrong = match call.await {
                Ok(Ok(numbers)) if !numbers.starts_with(&self.kept) => {
                    format!("has {numbers:?} after it has answered {:?}", self.kept)
                }
                Ok(Ok(numbers)) if numbers.iter().any(|number| self.erased.contains(number)) => {
                    format!("has {numbers:?} after {:?} were erased", self.erased)
                }
                Ok(Ok(numbers)) => {
                    self.kept = numbers;
                    return Some(());
                }
                Ok(Err(CallError::NoSuchBird)) => "was started, but doesn't exist".into(),
                _ => {
                    pause(500).await;
                    continue;
                }
            };
            ledger::broken("I25", format!("{} {wrong}", self.name));
            return None;
        }
    }

    fn node(&self) -> Option<&Node> {
        let up: Vec<_> =
            self.shared.nodes.iter().filter(|node| node.stage() == Stage::Up).collect();
        up.get(ledger::below(up.len().max(1) as u64) as usize).copied()
    }

    fn ask<T: Debug + 'static>(
        &self,
        node: &Node,
        verb: &'static str,
        act: impl AsyncFnOnce(Flock, &str) -> T + 'static,
    ) -> Receiver<T> {
        let (host, name) = (node.name().to_owned(), self.name.clone());
        ledger::note(&host, format_args!("{verb} {name}"));
        node.ask(async move |nest| {
            let outcome = act(nest, &name).await;
            ledger::note(&host, format_args!("{verb} {name}: {outcome:?}"));
            outcome
        })
    }
}

async fn pause(up_to_millis: u64) {
    let end = ledger::now() + ledger::below(up_to_millis);
    until(|| ledger::now() > end).await;
}

/// Needs no waker, because each step of the scenario polls the clients.
async fn until(is_done: impl Fn() -> bool) {
    poll_fn(|_| if is_done() { Poll::Ready(()) } else { Poll::Pending }).await;
}
