//! The state of one bird name on this nest: its phase, its instance, its mailbox and its commands.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use flock_proto::{BirdName, EndWhy, Fence, MessageId, NestId, Time};
use tokio::sync::Notify;

use crate::base::error::CallError;
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::builds::wait::BuildWait;
use crate::cluster::delivery::checkpoint_requests::CheckpointRequests;
use crate::cluster::delivery::commands::Command;
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::epoch::Epoch;
use crate::cluster::delivery::inbox::{Inbox, Pick};
use crate::cluster::delivery::last_words::LastWords;
use crate::cluster::delivery::order::gate::Gate;
use crate::cluster::delivery::orders::HatchOrder;
use crate::cluster::delivery::species::{Restart, Species};
use crate::store::{Row, Status};

/// A mailbox takes this many typed messages without measuring them, because that costs as much as their encoding.
const UNMEASURED: usize = 256;

/// What this nest knows about the bird with a certain name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum BirdPhase {
    /// Waiting for the nest's core to locate the bird. Holds the time of the request.
    Waiting(Time),
    /// The bird couldn't be started for its casts. They wait until this time, or until a call arrives, and then try again.
    BackingOff(Time),
    /// The bird is hatching, for the first time or after a crash.
    Hatching,
    /// The last hatch failed for this reason, and the nest will try again.
    Retrying(Arc<String>),
    Running,
    Ending,
    /// The instance has ended because the bird is moving. Calls wait until the nest's
    /// core says where the bird runs next.
    Departed,
    /// The bird has moved to the nest with this id. Until the stored time, calls that still arrive
    /// here are forwarded to that nest. A sender keeps a clone while it forwards.
    ///
    /// This is needed only if the member list alone doesn't lead to that nest. After most moves, the phase is `Gone`.
    Moved(Arc<(NestId, Time)>),
    /// The bird crashed too often, and waits for its revival. Calls fail with the stored reason, and casts wait. At the
    /// stored time, the bird is looked up again.
    Grounded(Box<(String, Time)>),
    /// The entry has been removed from the table.
    #[default]
    Gone,
}

impl BirdPhase {
    /// Whether the mailbox takes no messages, because the entry has been removed or its bird has moved.
    pub(super) const fn is_away(&self) -> bool {
        matches!(self, Self::Moved(_) | Self::Gone)
    }

    /// Whether the entry's messages wait for a bird that has no instance here, and that the core is asked for.
    pub(super) const fn awaits_bird(&self) -> bool {
        matches!(self, Self::Waiting(_) | Self::BackingOff(_) | Self::Grounded(_))
    }
}

/// An instance of a bird that is running or about to start.
#[derive(Clone, Debug)]
pub(crate) struct InstanceHandle {
    pub(crate) fence: Arc<AtomicU64>,
    /// The requests for checkpoints of this instance. `None` if the species has no checkpoints.
    pub(crate) checkpoints: Option<Arc<CheckpointRequests>>,
}

impl InstanceHandle {
    pub(crate) fn fence(&self) -> Fence {
        Fence(self.fence.load(Ordering::Acquire))
    }
}

/// The state of one bird name. Every bird has an entry and every call reads it, so it is kept
/// small: state that most birds never have is in `Rare`.
pub(crate) struct BirdEntry {
    /// Set when the instance's task needs to look at `state`, either to fetch commands or to
    /// register its waker. While this is false, the task polls for commands without taking the
    /// lock.
    pub(super) needs_poll: AtomicBool,
    /// Set if the instance must find out whether it has a rival, before it goes on. Only set while `state` is locked.
    pub(super) may_have_rival: AtomicBool,
    /// Set once the entry has been removed from the table.
    gone: AtomicBool,
    /// Set while the phase is `Gone` or `Moved`.
    away: AtomicBool,
    /// Set while the instance is waiting for a message after finding the mailbox empty. Only written
    /// while `state` is locked.
    pub(super) awaits_message: AtomicBool,
    /// A `HoldState`, which says whether a transaction holds the bird.
    pub(super) hold_state: AtomicU8,
    pub(crate) home: Arc<DataPlane>,
    pub(crate) hash: u64,
    pub(crate) name: BirdName,
    pub(super) state: Mutex<State>,
}

#[derive(Default)]
pub(crate) struct State {
    /// Set when the instance's task has ended. Further commands are then refused.
    pub(super) refuses_commands: bool,
    /// Whether the current instance has taken any message from the mailbox.
    pub(crate) has_taken: bool,
    /// The instance's species, as its position in `DataPlane::hosted_species`. An id would make the entry
    /// larger.
    pub(crate) species: u16,
    /// How many messages the bird has taken from its mailbox. The inspector resets this count when it
    /// measures the message rate.
    pub(crate) handled: u32,
    pub(crate) phase: BirdPhase,
    pub(super) waker: Option<Waker>,
    pub(crate) inbox: Inbox,
    pub(crate) instance: Option<InstanceHandle>,
    pub(super) epoch: Epoch,
    pub(super) rare: Option<Box<Rare>>,
}

/// State that most birds never have, allocated when it is first needed.
#[derive(Default)]
pub(super) struct Rare {
    /// Commands that the instance hasn't handled yet.
    pub(super) commands: VecDeque<Command>,
    /// A pending request to hatch the bird again once the current instance has ended.
    next: Option<HatchOrder>,
    /// Notified when the phase or the epoch changes, and when the gate opens.
    changes: Option<Arc<Notify>>,
    /// How many times the bird was restarted on this nest, and the reason for the last restart.
    restarts: (u32, String),
    /// Each guard from `Awake::keep` holds a clone. The idle timeout can't end the bird while a
    /// guard exists. `Awake::touch` sets the flag, and the idle timer clears it.
    awake: Arc<AtomicBool>,
    pub(super) firings: Vec<MessageId>,
    look_up: LookUp,
    /// The row that the look-up has found, until the instance reads its own.
    looked_up: Option<Box<Row>>,
    withdrawals: u32,
    pub(super) gate: Option<Box<Gate>>,
    /// Whether the mailbox may hold a probe.
    pub(super) has_probes: bool,
    /// Whether the entry holds only messages from other nests. This nest's own messages bypass it, and go to the nest
    /// that the ring names, as its earlier ones did.
    pub(super) is_for_peers: bool,
    pub(super) last_words: LastWords,
    /// When a deletion of the bird was last announced.
    pub(super) deleted_at: Time,
    pub(super) build_wait: Option<Box<BuildWait>>,
}

/// The state of the search for a bird in the store.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum LookUp {
    #[default]
    None,
    Running,
    FoundNothing,
}

impl State {
    /// Sends a command to the instance with this fencing token. Returns `false` if there is no such
    /// instance, or if it has ended.
    pub(crate) fn send_command(&mut self, fence: Fence, command: Command) -> bool {
        match &self.instance {
            Some(instance) if instance.fence() == fence && !self.refuses_commands => {
                self.rare().commands.push_back(command);
                true
            }
            _ => false,
        }
    }

    /// Sets the phase, unless the entry has been removed from the table. Returns whether it was
    /// set.
    pub(crate) fn enter(&mut self, phase: BirdPhase) -> bool {
        let goes_on = self.phase != BirdPhase::Gone;
        if goes_on {
            self.phase = phase;
        }
        goes_on
    }

    /// Adds an instance. The entry must not have one already.
    pub(crate) fn begin(&mut self, instance: InstanceHandle) {
        self.instance = Some(instance);
        self.refuses_commands = false;
        self.has_taken = false;
        if let Some(rare) = &mut self.rare {
            rare.look_up = LookUp::None;
            rare.build_wait = None;
            rare.is_for_peers = false;
        }
        self.phase = BirdPhase::Hatching;
    }

    pub(super) fn is_for_peers(&self) -> bool {
        self.rare.as_ref().is_some_and(|rare| rare.is_for_peers)
    }

    /// Removes the instance. If an `End` command was still queued, returns its reason.
    pub(crate) fn remove_instance(&mut self) -> Option<EndWhy> {
        self.instance = None;
        self.pending_end()
    }

    pub(super) fn pending_end(&mut self) -> Option<EndWhy> {
        let commands = std::mem::take(&mut self.rare.as_mut()?.commands);
        commands.into_iter().find_map(|command| match command {
            Command::End(why) => Some(why),
            Command::Idle | Command::Depart(_) | Command::Rehatch | Command::Merge(_) => None,
        })
    }

    pub(crate) fn next(&mut self) -> &mut Option<HatchOrder> {
        &mut self.rare().next
    }

    /// How many times the bird was restarted on this nest, and the reason for the last restart.
    #[cfg(feature = "http")]
    pub(crate) fn restarts(&self) -> (u32, String) {
        self.rare.as_ref().map(|rare| rare.restarts.clone()).unwrap_or_default()
    }

    /// Lets `take` remove messages from the mailbox of a bird that may be running, and records whether it did.
    pub(crate) fn withdraw<R>(&mut self, take: impl FnOnce(&mut Inbox) -> R) -> R {
        let before = self.inbox.len();
        let taken = take(&mut self.inbox);
        if self.inbox.len() < before {
            self.rare().withdrawals = self.withdrawals().wrapping_add(1);
        }
        taken
    }

    /// A number that changes whenever [`Self::withdraw`] takes a message.
    pub(crate) fn withdrawals(&self) -> u32 {
        self.rare.as_ref().map_or(0, |rare| rare.withdrawals)
    }

    /// Notes that the bird is being looked up in the store. Returns `false` if it already is.
    pub(crate) fn begin_look_up(&mut self) -> bool {
        std::mem::replace(&mut self.rare().look_up, LookUp::Running) != LookUp::Running
    }

    pub(crate) fn end_look_up(&mut self, found_nothing: bool) {
        self.rare().look_up = if found_nothing { LookUp::FoundNothing } else { LookUp::None };
    }

    pub(crate) fn keep_looked_up(&mut self, row: Row) {
        self.rare().looked_up = Some(Box::new(row));
    }

    pub(crate) fn take_looked_up(&mut self) -> Option<Row> {
        self.rare.as_mut()?.looked_up.take().map(|row| *row)
    }

    /// Whether the last look-up has found a bird, which hasn't hatched since.
    pub(super) fn has_found_live_row(&self) -> bool {
        let row = self.rare.as_ref().and_then(|rare| rare.looked_up.as_ref());
        row.is_some_and(|row| row.status == Status::Live)
    }

    /// Whether the store had no bird of this name when it was looked up.
    pub(crate) fn is_unstored(&self) -> bool {
        self.rare.as_ref().is_some_and(|rare| rare.look_up == LookUp::FoundNothing)
    }

    pub(super) fn rare(&mut self) -> &mut Rare {
        self.rare.get_or_insert_default()
    }

    fn is_kept_awake(&self) -> bool {
        self.rare.as_ref().is_some_and(|rare| {
            Arc::strong_count(&rare.awake) > 1
                || rare.awake.load(Ordering::Relaxed)
                || !rare.firings.is_empty()
        })
    }

    /// Whether the instance's task must act, because commands are queued or the instance was removed.
    pub(super) fn needs_attention(&self) -> bool {
        self.instance.is_none() || self.rare.as_ref().is_some_and(|rare| !rare.commands.is_empty())
    }

    pub(super) fn notify_of_change(&self) {
        if let Some(changes) = self.rare.as_ref().and_then(|rare| rare.changes.as_ref()) {
            changes.notify_waiters();
        }
    }

    /// Whether a bird that isn't running takes this message into its mailbox.
    #[inline(never)]
    fn takes_while_inactive(&mut self, envelope: &Envelope) -> bool {
        if self.is_for_peers() && envelope.came_over().is_none() {
            return false;
        }
        match &mut self.phase {
            BirdPhase::Moved(_) | BirdPhase::Gone => return false,
            BirdPhase::Grounded(_) => return envelope.counts_if_lost(),
            BirdPhase::BackingOff(until) if envelope.info().is_call => *until = Time::default(),
            BirdPhase::Ending => self.note_message_while_ending(),
            _ => {}
        }
        true
    }

    /// Registers the task to wake when a message or command arrives. Clones the waker only if the
    /// task isn't registered already.
    #[inline]
    pub(super) fn wake_next(&mut self, waker: &Waker) {
        if !self.waker.as_ref().is_some_and(|old| old.will_wake(waker)) {
            self.waker = Some(waker.clone());
        }
    }
}

impl BirdEntry {
    pub(crate) fn new(home: &Arc<DataPlane>, name: BirdName, phase: BirdPhase) -> Arc<Self> {
        Arc::new(Self {
            needs_poll: AtomicBool::default(),
            may_have_rival: AtomicBool::default(),
            gone: AtomicBool::default(),
            away: AtomicBool::default(),
            awaits_message: AtomicBool::default(),
            hold_state: AtomicU8::default(),
            state: Mutex::new(State { phase, ..State::default() }),
            home: home.clone(),
            hash: name.hash64(),
            name,
        })
    }

    /// Whether the entry has been removed from the table, so that its state is outdated.
    #[inline]
    pub(crate) fn is_gone(&self) -> bool {
        self.gone.load(Ordering::Acquire)
    }

    /// [`BirdPhase::is_away`], without taking the lock.
    #[inline]
    pub(super) fn is_away(&self) -> bool {
        self.away.load(Ordering::Acquire)
    }

    /// Runs `change` under the entry's lock, then wakes the instance's task if the phase changed or
    /// commands are queued. `change` must not run user code, which includes dropping a message.
    pub(crate) fn with<R>(&self, change: impl FnOnce(&mut State) -> R) -> R {
        let (result, waker) = {
            let mut state = lock(&self.state);
            let before = state.phase.clone();
            let result = change(&mut state);
            let changed = state.phase != before;
            if changed {
                state.notify_of_change();
                self.gone.store(state.phase == BirdPhase::Gone, Ordering::Release);
                self.away.store(state.phase.is_away(), Ordering::Release);
            }
            let waker = if changed || state.needs_attention() {
                // Waking the task consumes its waker. Set `needs_poll`, so that the task registers a new
                // one.
                self.needs_poll.store(true, Ordering::Release);
                self.awaits_message.store(false, Ordering::Relaxed);
                state.waker.take()
            } else {
                None
            };
            (result, waker)
        };
        if let Some(waker) = waker {
            waker.wake();
        }
        result
    }

    /// Sets `may_have_rival`. This doesn't wake the instance, so an idle one has no work with it.
    pub(super) fn suspect_rival(&self) {
        let _state = lock(&self.state);
        self.may_have_rival.store(true, Ordering::Release);
        self.needs_poll.store(true, Ordering::Release);
    }

    /// Returns `may_have_rival`, and clears it.
    pub(crate) fn take_suspicion(&self) -> bool {
        self.may_have_rival.swap(false, Ordering::AcqRel)
    }

    pub(crate) fn count_restart(&self, cause: Restart, reason: &str) {
        let mut state = lock(&self.state);
        let restarts = &mut state.rare().restarts;
        *restarts = (restarts.0.saturating_add(1), flock_proto::Shown(reason).to_string());
        if let Some(species) = self.home.hosted_species().nth(state.species.into()) {
            species.count_restart(cause);
        }
    }

    /// The species of the entry's last instance.
    pub(crate) fn species(&self) -> Option<&Species> {
        self.home.hosted_species().nth(lock(&self.state).species.into())
    }

    /// Returns a weak handle. Upgrading it gives a guard that suspends the bird's idle timeout.
    pub(crate) fn awake(&self) -> std::sync::Weak<AtomicBool> {
        Arc::downgrade(&lock(&self.state).rare().awake)
    }

    /// Whether the bird has called `Awake::touch` since the last call of this function.
    pub(crate) fn take_touch(&self) -> bool {
        lock(&self.state)
            .rare
            .as_ref()
            .is_some_and(|rare| rare.awake.swap(false, Ordering::Relaxed))
    }

    /// Whether the bird is running, its mailbox is empty, and neither its `Awake` handle nor a fired
    /// reminder keeps it awake.
    pub(crate) fn may_sleep(&self) -> bool {
        let state = lock(&self.state);
        state.phase == BirdPhase::Running && state.inbox.is_empty() && !state.is_kept_awake()
    }

    /// Keeps an idle instance from ending if it has used its `Awake` handle just after saving its
    /// state, for example for a message to its `Addr`. Returns whether the instance keeps running.
    pub(crate) fn cancel_idle_end(&self) -> bool {
        self.with(|state| {
            state.is_kept_awake() && !state.needs_attention() && state.enter(BirdPhase::Running)
        })
    }

    /// Tells a running instance to end because of its idle timeout, without handling further
    /// messages. Does nothing if another command is queued, or if the bird is kept awake.
    pub(crate) fn end_idle(&self) {
        self.with(|state| {
            if state.phase == BirdPhase::Running
                && !state.needs_attention()
                && !state.is_kept_awake()
            {
                state.phase = BirdPhase::Ending;
                state.rare().commands.push_back(Command::Idle);
            }
        });
    }

    /// Marks the instance as running. Call this after its first poll.
    pub(crate) fn run(self: &Arc<Self>) {
        let mut state = lock(&self.state);
        if state.rare.as_ref().is_some_and(|rare| rare.has_probes) {
            drop(state);
            self.with_probes(|state| state.enter(BirdPhase::Running));
        } else if state.enter(BirdPhase::Running) {
            state.notify_of_change();
        }
    }

    /// Whether the instance's task has nothing to do until a message or a command wakes it.
    pub(crate) fn is_idle(&self) -> bool {
        let state = lock(&self.state);
        // An empty mailbox doesn't prove that the task is idle: the actor may be waiting for a
        // future. `awaits_message` confirms that the actor is waiting for a message.
        self.awaits_message() && state.inbox.is_empty() && !state.needs_attention()
    }

    /// Returns a `Notify` that fires when the phase or the epoch changes.
    pub(crate) fn changes(&self) -> Arc<Notify> {
        lock(&self.state).rare().changes.get_or_insert_default().clone()
    }

    /// Appends a message to the mailbox. If the bird isn't on this nest or its mailbox is full, returns
    /// the message and the phase.
    pub(crate) fn push(&self, envelope: Envelope) -> Result<(), (Envelope, BirdPhase)> {
        let (mut state, mut content) = (lock(&self.state), 0);
        let (is_own_call, sender) = match &envelope {
            Envelope::Encoded(call) => {
                (call.reply.link.is_none(), call.unhandled.as_ref().map(|_| call.info.origin))
            }
            Envelope::Typed(_) if state.inbox.len() >= UNMEASURED => {
                drop(state);
                content = envelope.content(&self.home);
                state = lock(&self.state);
                (false, None)
            }
            Envelope::Typed(_) => (false, None),
        };
        if !matches!(state.phase, BirdPhase::Running) && !state.takes_while_inactive(&envelope) {
            return Err((envelope, state.phase.clone()));
        }
        let budget = &self.home.settings.messages;
        let pushed = state.inbox.push(envelope, content, budget);
        if let Some(sender) = sender.filter(|_| budget.is_crowded(state.inbox.bytes())) {
            let phase = state.phase.clone();
            drop(state);
            self.home.report_crowded(self.hash, sender);
            self.wake();
            return pushed.map_err(|envelope| (envelope, phase));
        }
        pushed.map_err(|envelope| (envelope, state.phase.clone()))?;
        if !self.awaits_message() {
            return Ok(());
        }
        self.awaits_message.store(false, Ordering::Relaxed);
        // The waker stays registered.
        if is_own_call {
            // Encoded calls from this nest mostly come from another thread. Unlock first, or the woken thread would
            // run at once and block on the lock.
            let waker = state.waker.clone();
            drop(state);
            waker.into_iter().for_each(Waker::wake);
        } else {
            // Waking under the lock is safe, because a task's waker runs no user code. It saves a clone.
            state.waker.iter().for_each(Waker::wake_by_ref);
        }
        Ok(())
    }

    fn wake(&self) {
        let state = lock(&self.state);
        if self.awaits_message.swap(false, Ordering::Relaxed) {
            state.waker.iter().for_each(Waker::wake_by_ref);
        }
    }

    /// Whether the instance has found the mailbox empty and now waits for the next message.
    #[inline]
    pub(crate) fn awaits_message(&self) -> bool {
        self.awaits_message.load(Ordering::Relaxed)
    }

    pub(crate) fn waiting_messages(&self) -> usize {
        lock(&self.state).inbox.len()
    }

    /// Pops the next message for a running instance, and returns whether more are queued. Once the
    /// mailbox is empty, the next message to arrive wakes the instance.
    #[inline(always)]
    pub(crate) fn pop(&self, waker: &Waker) -> (Option<Envelope>, bool) {
        let mut state = lock(&self.state);
        let envelope = if state.phase == BirdPhase::Running { state.inbox.pop() } else { None };
        state.handled = state.handled.wrapping_add(envelope.is_some().into());
        state.has_taken |= envelope.is_some();
        let others = !state.inbox.is_empty();

        if envelope.is_none() || !others {
            self.awaits_message.store(true, Ordering::Relaxed);
            state.wake_next(waker);
        }
        (envelope, others)
    }

    /// Takes the first message that an ending instance still admits. `admits` also learns whether
    /// the message is a fired reminder. It must not run user code.
    pub(crate) fn pop_admitted(
        &self,
        admits: impl Fn(&Envelope, bool) -> Pick,
    ) -> Option<Envelope> {
        let mut state = lock(&self.state);
        let at = state.inbox.position(|envelope| {
            let info = envelope.info();
            admits(
                envelope,
                info.origin == self.home.me() && state.firings().contains(&info.message),
            )
        })?;
        let envelope = match at {
            0 => state.inbox.pop(),
            at => state.withdraw(|inbox| inbox.take_at(at)),
        };
        state.handled = state.handled.wrapping_add(1);
        state.has_taken = true;
        envelope
    }

    /// Ready when the mailbox holds a message.
    pub(crate) fn poll_message(&self, cx: &Context<'_>) -> Poll<()> {
        let mut state = lock(&self.state);
        if !state.inbox.is_empty() {
            return Poll::Ready(());
        }
        self.awaits_message.store(true, Ordering::Relaxed);
        state.wake_next(cx.waker());
        Poll::Pending
    }

    /// Puts a message that [`Self::pop`] has just returned back at the head of the mailbox. Returns
    /// the message if the entry has been removed meanwhile.
    pub(crate) fn put_back(&self, envelope: Envelope) -> Option<Envelope> {
        let mut state = lock(&self.state);
        if state.phase == BirdPhase::Gone {
            return Some(envelope);
        }
        state.handled = state.handled.wrapping_sub(1);
        state.inbox.push_front(envelope, &self.home.settings.messages);
        None
    }

    /// Drops messages to this bird. Calls fail with `error`, and casts are counted as lost.
    pub(crate) fn fail_all(&self, messages: impl IntoIterator<Item = Envelope>, error: &CallError) {
        self.home.losses.fail_all(self.name.as_str(), messages, error);
    }

    pub(crate) fn phase(&self) -> BirdPhase {
        lock(&self.state).phase.clone()
    }
}
