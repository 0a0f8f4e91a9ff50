//! Decides which messages wait in their sender's [`SendQueue`].
//!
//! | sender | a cast or a broadcast | a call |
//! |---|---|---|
//! | a turn of a durable bird | waits for the commit | waits behind messages to its receiver |
//! | a method in a transaction | waits for the commit | the same, and one to a durable bird waits for the commit |
//! | a durable bird's `hatch`, or a transaction's closure | waits for the commit | is refused if it would wait, because the commit waits for this code |
//! | a task of a durable bird | waits behind messages to its receiver | the same |

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};

use crate::base::error::CallError;
use crate::base::runtime::threads::SendingThread;
use crate::base::runtime::{activity, task_set};
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::send::Target;
use crate::engine::calls::send_queue::{QueuedMessage, SendQueue, SharedOutcome, TurnOutcome};
use crate::engine::calls::{interception, underway};
use crate::engine::durability::Engine;

/// Why a cast counts as lost after [`TurnOutcome::Unknown`].
pub(crate) const IN_DOUBT: &str = "it is unknown whether the change that has sent it was committed";

const WOULD_DEADLOCK: &str = "this call would wait for an earlier cast to its receiver, which leaves only after \
                              `hatch` or the transaction has ended; call first, or cast within `calls::send_now`";

tokio::task_local! {
    /// Overrides the deferral of the bird whose code is running.
    static CURRENT: Option<Deferral>;
}

thread_local! {
    /// The queues of this thread's birds, by the hashes of their names. Code that runs outside of a turn looks here.
    static BIRD_QUEUES: RefCell<BTreeMap<u64, Weak<SendQueue>>> = RefCell::default();
}

/// Runs `send`, whose casts and broadcasts then leave at once, even within a turn of a durable bird or a transaction.
///
/// Otherwise they wait for the commit, and are dropped if the turn is undone. Use this for a message that must go out
/// although the method returns `Err`. The message may overtake earlier ones that still wait, and it may be sent again
/// if the method runs again.
///
/// ```
/// use flock_actix::calls::send_now;
/// use flock_actix::prelude::*;
///
/// #[derive(Hatch)]
/// struct Door { code: Stored<u32>, flock: Flock }
///
/// #[species("door", id = u64)]
/// impl Door {
///     fn open(&self, code: u32) -> Result<(), MethodError> {
///         if code != *self.code.read() {
///             let neighbour = self.flock.by_id::<Self>(0)?;
///             send_now(|| neighbour.do_send(DoorAlarmMessage {}));
///             return Err("wrong code".into());
///         }
///         Ok(())
///     }
///
///     fn alarm(&self) {}
/// }
/// ```
pub fn send_now<R>(send: impl FnOnce() -> R) -> R {
    Deferral::within(None, send)
}

/// Runs code of a bird that belongs to none of its turns.
pub(crate) fn outside_turn<R>(run: impl FnOnce() -> R) -> R {
    Deferral::within(Deferral::of_running_bird(), run)
}

/// What the messages of some code wait for.
#[derive(Clone)]
pub(crate) struct Deferral {
    queue: Arc<SendQueue>,
    /// `None` if its casts wait only behind other messages.
    outcome: Option<SharedOutcome>,
    sender: Sender,
}

/// The kinds of sender whose calls differ.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sender {
    Bird,
    MethodInTransaction,
    /// The commit can't begin until this code has returned.
    BeforeCommit,
}

/// A message that is about to be sent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MessageKind {
    Cast,
    Call,
}

impl Deferral {
    /// For messages that wait only behind others.
    pub(crate) const fn behind(queue: Arc<SendQueue>, sender: Sender) -> Self {
        Self { queue, outcome: None, sender }
    }

    pub(crate) fn with_sender(self, sender: Sender) -> Self {
        Self { sender, ..self }
    }

    /// `None` if all messages of this kind leave at once.
    #[inline]
    pub(crate) fn current(kind: MessageKind) -> Option<Self> {
        CURRENT
            .try_with(Clone::clone)
            .unwrap_or_else(|_| Engine::deferral(kind).or_else(Self::of_running_bird))
    }

    #[inline]
    fn of_running_bird() -> Option<Self> {
        let find = |queues: &RefCell<BTreeMap<u64, Weak<SendQueue>>>| {
            let queues = Some(queues.borrow()).filter(|queues| !queues.is_empty())?;
            queues.get(&task_set::bird().or_else(activity::bird)?)?.upgrade()
        };
        Some(Self::behind(BIRD_QUEUES.try_with(find).ok()??, Sender::Bird))
    }

    /// Sends on behalf of the code for which [`Self::current`] has returned `deferral`.
    #[inline]
    pub(crate) fn within<R>(deferral: Option<Self>, send: impl FnOnce() -> R) -> R {
        CURRENT.sync_scope(deferral, send)
    }

    pub(crate) fn scope<F: Future>(self, code: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(Some(self), code)
    }

    /// `None` if a cast to the receiver with this hash leaves at once.
    #[inline]
    pub(crate) fn of_cast(receiver: u64) -> Option<Self> {
        Self::current(MessageKind::Cast)
            .filter(|deferral| deferral.outcome.is_some() || deferral.bytes_for(receiver) > 0)
    }

    /// `None` if a call to the receiver with this hash leaves at once.
    #[inline]
    pub(crate) fn of_call(receiver: u64, is_durable: bool) -> Result<Option<Self>, CallError> {
        let Some(deferral) = Self::current(MessageKind::Call) else { return Ok(None) };
        match deferral.sender {
            Sender::MethodInTransaction if is_durable => Ok(Some(deferral)),
            _ if deferral.bytes_for(receiver) == 0 => Ok(None),
            Sender::BeforeCommit => Err(CallError::NotEncodable(WOULD_DEADLOCK.into())),
            _ => Ok(Some(Self { outcome: None, ..deferral })),
        }
    }

    /// About how many bytes wait for this receiver.
    pub(crate) fn bytes_for(&self, receiver: u64) -> usize {
        self.queue.bytes_for(receiver)
    }

    /// Resolves when the sender's messages so far have left.
    pub(crate) fn flushed(&self) -> impl Future<Output = ()> + Send + use<> {
        self.queue.flushed()
    }

    /// Whether a cast of about this size may wait for this receiver.
    pub(crate) fn has_room(&self, plane: &DataPlane, receiver: u64, bytes: usize) -> bool {
        self.queue.has_room(&plane.settings.messages, receiver, bytes, true)
    }

    /// Queues a message to a bird, or returns it if there is no room. A call that may `wait` for room is always queued.
    pub(super) fn keep(
        self,
        plane: &Arc<DataPlane>,
        to: &Target,
        message: Envelope,
        wait: bool,
    ) -> Result<(), Envelope> {
        let (bytes, is_cast) = (message.size() + message.content(plane), !message.info().is_call);
        if !wait && !self.queue.has_room(&plane.settings.messages, to.hash(), bytes, is_cast) {
            return Err(message);
        }
        let bird = to.clone();
        self.keep_with(plane, to.hash(), bytes, move |outcome| {
            let Some(plane) = bird.home() else { return };
            let name = bird.name().as_str();
            match outcome {
                TurnOutcome::Committed => {
                    if let Err(no_room) = plane.dispatch(name, bird.hash(), message)
                        && let Some(room) = underway::wait_or_lose(plane, &bird, no_room, wait)
                    {
                        plane.spawn(room);
                    }
                }
                _ if message.info().is_call => {
                    let reason = "its transaction was undone".into();
                    message.fail(CallError::NotStored { reason });
                }
                TurnOutcome::Undone => message.disarm(),
                TurnOutcome::Unknown => {
                    plane.losses.lose_cast(name, &IN_DOUBT);
                    message.disarm();
                }
            }
        });
        Ok(())
    }

    /// Queues a message of about this size. `pass_on` sends or drops it, on any thread.
    pub(crate) fn keep_with(
        self,
        plane: &DataPlane,
        receiver: u64,
        bytes: usize,
        pass_on: impl FnOnce(TurnOutcome) + Send + 'static,
    ) {
        let (thread, counted) = (SendingThread::current(), plane.casts.count_deferred());
        let pass_on = Box::new(move |outcome| {
            thread.act_for(|| interception::within(None, || send_now(|| pass_on(outcome))));
            drop(counted);
        });
        let Self { queue, outcome, .. } = self;
        let message = QueuedMessage { receiver, bytes: bytes.max(1), outcome, pass_on };
        queue.push(message, Some(&plane.settings.messages));
    }
}

impl fmt::Debug for Deferral {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Deferral").finish_non_exhaustive()
    }
}

/// The queue of one instance. While this exists, the bird's tasks find the queue.
pub(crate) struct BirdQueue {
    /// The hash of the bird's name.
    bird: u64,
    pub(crate) queue: Arc<SendQueue>,
}

impl BirdQueue {
    pub(crate) fn new(bird: u64) -> Self {
        let queue = Arc::default();
        BIRD_QUEUES.with_borrow_mut(|queues| queues.insert(bird, Arc::downgrade(&queue)));
        Self { bird, queue }
    }
}

impl Drop for BirdQueue {
    fn drop(&mut self) {
        let _ = BIRD_QUEUES.try_with(|queues| {
            // The bird's next instance may have replaced the entry.
            let is_own = |queue: &Weak<SendQueue>| queue.as_ptr() == Arc::as_ptr(&self.queue);
            let mut queues = queues.borrow_mut();
            if queues.get(&self.bird).is_some_and(is_own) {
                queues.remove(&self.bird);
            }
        });
    }
}

/// Decides what becomes of the messages of one turn, or of one run of a transaction's closure. The first decision
/// counts. A message that goes through the router may reach the queue after it.
pub(crate) struct DeferredCastsGuard {
    queue: Arc<SendQueue>,
    outcome: SharedOutcome,
    /// What dropping this decides.
    pub(crate) on_drop: TurnOutcome,
}

impl DeferredCastsGuard {
    pub(crate) fn new(queue: Arc<SendQueue>) -> Self {
        Self { queue, outcome: SharedOutcome::default(), on_drop: TurnOutcome::Undone }
    }

    pub(crate) fn deferral(&self, sender: Sender) -> Deferral {
        Deferral { queue: self.queue.clone(), outcome: Some(self.outcome.clone()), sender }
    }

    /// Whether no message waits for the decision, or is on its way through a router.
    pub(crate) fn is_empty(&self) -> bool {
        Arc::strong_count(&self.outcome) == 1
    }

    pub(crate) fn settle(&self, outcome: TurnOutcome) {
        if self.outcome.set(outcome).is_ok() && !self.is_empty() {
            self.queue.flush();
        }
    }

    /// Sends the messages.
    pub(crate) fn release(&self) {
        self.settle(TurnOutcome::Committed);
    }

    /// Drops the messages, and counts the casts as lost.
    pub(crate) fn lose(&self) {
        self.settle(TurnOutcome::Unknown);
    }
}

impl Drop for DeferredCastsGuard {
    fn drop(&mut self) {
        self.settle(self.on_drop);
    }
}
