//! The queue to the core, a nest's state machine. Any thread can send inputs and requests. The core
//! processes them on the control thread.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use actix::Addr;
use flock_proto::{Answer, Event, Input, NameClaim, NameRefusal, Nest, Peer, ReqId, Time};
use tokio::sync::{mpsc, oneshot};

use crate::base::error::RequestError;
use crate::base::runtime::clock::Clock;
use crate::base::runtime::lock;
use crate::base::runtime::watched::Watched;
use crate::cluster::control::events::EventHub;
use crate::cluster::control::loss_watches::LossWatches;
use crate::cluster::control::nest_actor::{NestActor, Wake};
use crate::cluster::control::partition_heal::PartitionHeal;
use crate::cluster::control::registry_changes::RegistryChanges;
use crate::cluster::control::status::Status;
use crate::cluster::transport::interface::{ControlSink, NestHandle};

/// The size limit of the core's queue, in bytes. Above it, the nest stops reading from its control
/// connections, which applies backpressure to its peers.
const MAX_QUEUED: usize = 64 << 20;

/// Assumed size of a queued input in addition to its payload, in bytes.
const OVERHEAD: usize = 128;

/// How many bytes of input the core processes at a time: a few milliseconds of work. The rest waits
/// until other tasks on the control thread have run.
const BYTES_PER_STEP: usize = 128 << 10;

/// The core counts as behind if an input has waited for this long.
const BEHIND: Duration = Duration::from_millis(20);

/// A handle to the core (the nest's state machine).
pub(crate) struct Core {
    actor: Addr<NestActor>,
    clock: Clock,
    inbox: Mutex<Inbox>,
    pub(crate) events: Arc<EventHub>,
    closed: Watched<bool>,
    pub(crate) status: Mutex<Status>,
    pub(crate) registry_changes: RegistryChanges,
    pub(crate) partition_heal: PartitionHeal,
    pub(super) loss_watches: LossWatches,
    /// Passes messages from other nests to the `inspector` module. These are the live page's
    /// queries and the replies to them.
    pub(crate) posts: OnceLock<mpsc::Sender<(flock_proto::NestId, bytes::Bytes)>>,
    /// How long each call of `inspect_blocking` kept the core busy. Such calls come from metrics
    /// scrapes and the live page, for example.
    #[cfg(feature = "metrics")]
    pub(crate) inspections: Mutex<flock_proto::Histogram>,
}

/// Inputs and requests that the core hasn't processed yet.
///
/// They don't use the actor's mailbox, because actix would deliver them one by one. Processing them
/// in batches is cheaper.
#[derive(Default)]
struct Inbox {
    messages: VecDeque<(Time, CoreMessage)>,
    /// The pings that have arrived while the core was behind. They overtake `messages`.
    urgent: Vec<CoreMessage>,
    bytes: usize,
    closed: bool,
}

impl Inbox {
    fn is_behind(&self, now: Time) -> bool {
        self.messages.front().is_some_and(|(sent, _)| now.since(*sent) > BEHIND)
    }
}

/// Anything that can be sent to the core.
pub(crate) enum CoreMessage {
    Input(Input),
    Requests(RequestBatch),
    /// A function to run on the core's thread, with access to the [`NestActor`], which drives the
    /// core.
    Run(Box<dyn FnOnce(&mut NestActor) + Send>),
}

type MakeInputs = Box<dyn FnOnce(ReqId, &mut Vec<Input>) + Send>;

pub(crate) struct RequestBatch {
    pub(crate) count: usize,
    /// Builds the core's input for each request. It receives the id of the first request, and
    /// numbers the others consecutively.
    pub(crate) make: MakeInputs,
    pub(crate) answers: mpsc::UnboundedSender<Answered>,
    /// The offset of this batch in the caller's full list of requests.
    pub(crate) first_index: usize,
}

/// Some of the answers to a [`RequestBatch`]. Each comes with the index and the id of its request.
pub(crate) type Answered = Vec<(usize, ReqId, Answer)>;

impl Core {
    pub(crate) fn new(actor: Addr<NestActor>, clock: Clock, events: Arc<EventHub>) -> Self {
        Self {
            actor,
            clock,
            inbox: Mutex::default(),
            events,
            closed: Watched::default(),
            status: Mutex::default(),
            registry_changes: RegistryChanges::default(),
            partition_heal: PartitionHeal::default(),
            loss_watches: LossWatches::default(),
            posts: OnceLock::new(),
            #[cfg(feature = "metrics")]
            inspections: Mutex::default(),
        }
    }

    /// Sends a request to the nest's core and waits for the answer. `make` builds the request from
    /// its id and its deadline.
    pub(crate) async fn ask(
        &self,
        within: Duration,
        make: impl FnOnce(ReqId, Time) -> Input + Send + 'static,
    ) -> Result<Answer, RequestError> {
        let (answers, mut answered) = mpsc::unbounded_channel();
        let deadline = self.clock.now() + within;
        let make = move |req, inputs: &mut Vec<Input>| inputs.push(make(req, deadline));
        self.send_requests(RequestBatch {
            count: 1,
            make: Box::new(make),
            answers,
            first_index: 0,
        });
        let answer = answered.recv().await.and_then(|mut batch| batch.pop());
        answer.map(|(_, _, answer)| answer).ok_or(RequestError::Closed)
    }

    pub(crate) fn send_requests(&self, batch: RequestBatch) {
        self.send([CoreMessage::Requests(batch)]);
    }

    /// Runs a function on the thread of the nest's core, with read access to the core. Returns
    /// `None` if the nest is shut down.
    pub(crate) async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Nest) -> T + Send + 'static,
    ) -> Option<T> {
        self.run_in_driver(|actor| read(actor.nest())).await
    }

    /// Like [`Core::inspect`], but blocks the calling thread. Returns `None` after two seconds
    /// without an answer.
    #[cfg(feature = "metrics")]
    pub(crate) fn inspect_blocking<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Nest) -> T + Send + 'static,
    ) -> Option<T> {
        let (answer, answered) = std::sync::mpsc::sync_channel(1);
        let run = move |actor: &mut NestActor| {
            let begun = tokio::time::Instant::now();
            let result = read(actor.nest());
            let _ = answer.send((result, begun.elapsed()));
        };
        self.send([CoreMessage::Run(Box::new(run))]);
        let (result, held) =
            crate::base::runtime::threads::receive(&answered, Duration::from_secs(2))?;
        lock(&self.inspections).add(held, 1);
        Some(result)
    }

    /// Like [`Core::inspect`], but the function gets the whole [`NestActor`] and may change it.
    pub(crate) async fn run_in_driver<T: Send + 'static>(
        &self,
        run: impl FnOnce(&mut NestActor) -> T + Send + 'static,
    ) -> Option<T> {
        let (answer, answered) = oneshot::channel();
        // Sending fails if the requester has stopped waiting.
        let run = move |actor: &mut NestActor| _ = answer.send(run(actor));
        self.send([CoreMessage::Run(Box::new(run))]);
        answered.await.ok()
    }

    fn send(&self, messages: impl IntoIterator<Item = CoreMessage>) {
        let mut inbox = lock(&self.inbox);
        if inbox.closed {
            // Release the lock first, because dropping the requests wakes the tasks that wait for
            // them.
            drop(inbox);
            return drop(messages);
        }
        let (first, now) = (inbox.messages.is_empty(), self.clock.now());
        let is_behind = inbox.is_behind(now);
        for message in messages {
            inbox.bytes += message.bytes();
            if is_behind && matches!(&message, CoreMessage::Input(input) if input.is_urgent()) {
                inbox.urgent.push(message);
            } else {
                inbox.messages.push_back((now, message));
            }
        }
        if first {
            // A `Wake` is needed only if the queue was empty. Once woken, the actor drains the
            // whole queue.
            self.actor.do_send(Wake);
        }
    }

    /// Takes the next batch of messages from the queue. The `bool` is true if more remain; the
    /// caller should then yield to other tasks and call this again.
    pub(crate) fn take_messages(&self) -> (Vec<CoreMessage>, bool) {
        let mut inbox = lock(&self.inbox);
        let mut messages = std::mem::take(&mut inbox.urgent);
        let mut taken: usize = messages.iter().map(CoreMessage::bytes).sum();
        while taken < BYTES_PER_STEP
            && let Some((_, message)) = inbox.messages.pop_front()
        {
            taken += message.bytes();
            messages.push(message);
        }
        inbox.bytes -= taken;
        (messages, !inbox.messages.is_empty())
    }

    /// Returns the time that the core should treat as "now". This is the send time of the oldest
    /// queued input, or the real time if the queue is empty.
    ///
    /// If the core always used the real time, then after falling behind it would declare peers dead
    /// while their frames are still queued.
    pub(crate) fn time(&self) -> Time {
        let now = self.clock.now();
        lock(&self.inbox).messages.front().map_or(now, |(sent, _)| now.min(*sent))
    }

    /// Closes the queue. Requesters that wait for an answer get an error.
    pub(crate) fn close_inbox(&self) {
        let mut inbox = lock(&self.inbox);
        inbox.closed = true;
        let unprocessed = std::mem::take(&mut inbox.messages);
        drop(inbox);
        drop(unprocessed);
        self.closed.set(true);
        self.loss_watches.close();
    }

    pub(crate) fn is_closed(&self) -> bool {
        *self.closed.borrow()
    }

    /// Resolves once the queue is closed. From then on all requests fail.
    pub(crate) async fn closed(&self) {
        self.closed.wait_for(|closed| *closed).await;
    }

    /// Runs `work` for as long as the queue is open.
    pub(crate) async fn until_closed(self: Arc<Self>, work: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = self.closed() => {}
            () = work => {}
        }
    }
}

impl CoreMessage {
    /// The size that counts against `MAX_QUEUED` and `BYTES_PER_STEP`.
    fn bytes(&self) -> usize {
        match self {
            Self::Input(Input::Frame { frame, .. } | Input::Post { body: frame, .. }) => {
                OVERHEAD + frame.len()
            }
            Self::Input(Input::Checkpoint { snapshot: Some(state), .. }) => {
                OVERHEAD + state.bytes.len()
            }
            Self::Input(_) | Self::Run(_) => OVERHEAD,
            Self::Requests(batch) => OVERHEAD * batch.count,
        }
    }
}

impl NestHandle for Core {
    fn submit(&self, input: Input) {
        self.send([CoreMessage::Input(input)]);
    }

    fn submit_all(&self, inputs: Vec<Input>) {
        self.send(inputs.into_iter().map(CoreMessage::Input));
    }

    fn is_behind(&self) -> bool {
        lock(&self.inbox).is_behind(self.clock.now())
    }

    fn event(&self, event: Event) {
        self.events.report(self.clock.now(), event);
    }
}

impl ControlSink for Core {
    fn check_name(&self, peer: Peer) -> oneshot::Receiver<Result<(), NameRefusal>> {
        let ((answer, answered), clock) = (oneshot::channel(), self.clock);
        let run = move |actor: &mut NestActor| {
            // Sending fails if the handshake has stopped waiting.
            let _ = answer.send(actor.nest().judge_claim(clock.now(), NameClaim::of(&peer)));
        };
        self.send([CoreMessage::Run(Box::new(run))]);
        answered
    }

    fn is_full(&self) -> bool {
        lock(&self.inbox).bytes > MAX_QUEUED
    }
}

#[cfg(test)]
mod tests {
    use actix::{AsyncContext, Context};
    use flock_proto::wire::{Frame, Header, Suspected};
    use flock_proto::{Hlc, NestId};

    use crate::cluster::control::core_handle::*;

    fn core() -> Core {
        Core::new(Context::<NestActor>::new().address(), Clock::new(), Arc::default())
    }

    fn message() -> CoreMessage {
        CoreMessage::Input(Input::Observed { stamp: Hlc(1) })
    }

    #[actix::test]
    async fn the_core_uses_the_time_of_its_oldest_queued_input() {
        let core = core();
        let before = core.clock.now();
        core.send([message()]);
        let said = core.time();
        assert!(before <= said);
        while core.clock.now() == said {
            std::hint::spin_loop();
        }
        core.send([message()]);
        assert_eq!(core.time(), said, "the oldest queued input decides");
        assert_eq!(core.take_messages().0.len(), 2);
        assert!(core.time() > said);
    }

    #[actix::test]
    async fn the_queue_is_processed_in_pieces_and_in_order() {
        let core = core();
        for _ in 0..BYTES_PER_STEP / OVERHEAD {
            core.send([message()]);
        }
        core.send([CoreMessage::Input(Input::Tick)]);
        let (first, more) = core.take_messages();
        assert!(
            more && first.iter().all(|w| matches!(w, CoreMessage::Input(Input::Observed { .. })))
        );
        let (last, more) = core.take_messages();
        assert!(!more && matches!(last[..], [CoreMessage::Input(Input::Tick)]));
        assert_eq!(lock(&core.inbox).bytes, 0);
    }

    #[actix::test]
    async fn news_about_liveness_overtakes_a_backlog() {
        let core = core();
        let header = Header { hops: 0, stamp: Hlc(1), author: NestId(1), dest: NestId(2) };
        let suspected = Frame::Suspected(Suspected { incarnation: 0 }).encode(header);
        let long_ago = Time::default();
        lock(&core.inbox).messages.push_back((long_ago, message()));
        lock(&core.inbox).bytes += OVERHEAD;
        core.submit(Input::Tick);
        core.submit(Input::Frame { from: NestId(1), frame: suspected });
        let (messages, _) = core.take_messages();
        assert!(matches!(
            messages[..],
            [CoreMessage::Input(Input::Frame { .. }), _, CoreMessage::Input(Input::Tick)]
        ));
    }

    #[actix::test]
    async fn requests_to_a_closed_core_fail() {
        let core = core();
        let leave = |req, _| Input::Leave { req };
        let (asked, ()) = tokio::join!(core.ask(Duration::from_secs(60), leave), async {
            core.close_inbox();
            core.closed().await;
        });
        assert_eq!(asked, Err(RequestError::Closed), "unprocessed");
        assert_eq!(core.ask(Duration::from_secs(60), leave).await, Err(RequestError::Closed));
    }
}
