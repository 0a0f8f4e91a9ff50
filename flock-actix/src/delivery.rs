//! The data plane of a nest: delivers calls and casts to the inboxes of its birds, or sends them to
//! other nests.
//!
//! Uses `transport::interface`, `codec`, `durable`, `runtime` and `error`. Higher layers call it through
//! [`DataPlane`]: `calls` sends messages, `supervision` runs the birds, and `control` carries out
//! what the core (the nest's state machine) decides.
//!
//! The path of a call:
//!
//! - `pending_calls`: the calls that wait for their outcome.
//! - `send`: finds the inbox or the link for a message.
//! - `receive`: handles the frames that arrive over links.
//! - `bird_table`: the bird names that this nest knows.
//! - `bird_entry`: the state for one name. `inbox`: the messages that wait for its bird.
//! - `envelope`: a message on its way, for example in an inbox. `boxed_call`: reuses its memory.
//! - `decode`: decodes messages and answers, and binds the `BirdRef`s in them to this nest.
//! - `field_rules`: refuses values in which a field seems renamed, and tells which fields are dropped.
//! - `unanswered_calls`: the calls that one instance of a bird is still handling.
//! - `open_calls`: counts those calls, for an instance that ends.
//! - `reply`: sends answers to their callers.
//! - `encoded_calls`: calls from this nest whose message is already encoded.
//! - `service`: calls to a nest itself, and the interface of the layer that answers them.
//! - `for_durable`: the inbox, the replies and the calls as `durable` sees them.
//!
//! When something goes wrong:
//!
//! - `deadlines`: enforces deadlines, retries messages and expires entries.
//! - `ageing`: the entries without an instance, which `deadlines` checks.
//! - `relay`: forwards calls between other nests, and tracks them.
//! - `store_probes`: asks another nest whether it can use the store.
//! - `unproven`: sends back the calls of members that may have another store.
//!
//! Birds:
//!
//! - `effects`: starts and ends birds as the core decides, and tells the core when one has ended.
//! - `commands`: the commands that wait for an instance.
//! - `first_calls`: which calls start a bird on demand.
//! - `stored_names`: finds and wakes the birds that sleep in the store.
//! - `handled`: counts the messages that birds take. `remedies`: retries or drops a bird's failing work.
//! - `deletions`: tells a bird's nest to erase the row when the bird is stopped.
//! - `rewrite`: writes the row of a bird from outside, and makes a busy one pause for that.
//! - `reminders`: delivers reminders. `due`: the message of a reminder with a value.
//! - `firings`: the reminders that an instance must handle before it moves.
//! - `reminders_in_progress`: whether a crash has interrupted the handler of a reminder.
//! - `blame`: whether a follower's repeated message has caused a crash.
//! - `species`: the species that this nest can run, and the limit on their hatches.
//! - `ending`: why an instance ends. `save_limit`: how many birds may save their state at once.
//! - `pulse`: notices that this process was frozen.
//! - `checkpoint_requests`: a bird's pending checkpoint requests.
//!
//! For operators:
//!
//! - `stats`: the counters for metrics.
//! - `failed_hatches`: reports the failed hatches that aren't retried.
//! - `dropped_fields`: the stored fields that this build drops.
//! - `missing_labels`: finds the labels that birds need and no nest has.

mod ageing;
pub(crate) mod bird_entry;
pub(crate) mod bird_table;
pub(crate) mod boxed_call;
pub(crate) mod call_info;
pub(crate) mod checkpoint_requests;
pub(crate) mod commands;
mod deadlines;
pub(crate) mod decode;
pub(crate) mod dropped_fields;
pub(crate) mod effects;
mod encoded_calls;
pub(crate) mod ending;
pub(crate) mod envelope;
pub(crate) mod failed_hatches;
pub(crate) mod field_rules;
pub(crate) mod firings;
pub(crate) mod first_calls;
pub(crate) mod handled;
pub(crate) mod inbox;
pub(crate) mod missing_labels;
pub(crate) mod orders;
pub(crate) mod pending_calls;
pub(crate) mod pulse;
pub(crate) mod receive;
mod relay;
pub(crate) mod reply;
pub(crate) mod save_limit;
pub(crate) mod send;
pub(crate) mod service;
pub(crate) mod settings;
pub(crate) mod species;
pub(crate) mod stats;
pub(crate) mod stored_names;
mod unproven;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use actix::Recipient;
use arc_swap::ArcSwap;
use flock_proto::{BirdName, Hlc, NestId, NestName, ReplyHead, SpeciesId, Time, View};

use crate::codec::Format;
use crate::delivery::ageing::Ageing;
use crate::delivery::bird_entry::{BirdEntry, BirdPhase};
use crate::delivery::bird_table::BirdTable;
use crate::delivery::effects::StartInstances;
use crate::delivery::envelope::{Envelope, WaitingBytes};
use crate::delivery::pending_calls::PendingCalls;
use crate::delivery::pulse::Pulse;
use crate::delivery::relay::Forwarded;
use crate::delivery::send::Parked;
use crate::delivery::service::Service;
use crate::delivery::settings::Settings;
use crate::delivery::species::{Species, SpeciesTable};
use crate::delivery::stored_names::BirdStore;
use crate::delivery::unproven::Unproven;
use crate::error::CallError;
use crate::memory::Budget;
use crate::older;
use crate::runtime::clock::Clock;
use crate::runtime::lock;
use crate::runtime::threads::Executor;
use crate::runtime::watched::Watched;
use crate::transport::interface::{DataLink, LinkId, Links, NestHandle};

/// Maximum number of bird lookups that may wait for the nest's core.
const MAX_WAITING: usize = 16_384;

pub(crate) struct DataPlane {
    pub(crate) name: NestName,
    species: SpeciesTable,
    pub(crate) settings: Settings,
    pub(crate) nest: Arc<dyn NestHandle>,
    view: ArcSwap<View>,
    /// Whether every nest in the current membership view can read the extended payload format.
    /// Cached here because every message needs it.
    all_read_extended: AtomicBool,
    me: AtomicU64,
    hlc: AtomicU64,
    /// The highest timestamp seen in incoming data frames since the last report to the nest's core.
    heard: AtomicU64,
    wall: Clock,
    pub(crate) pulse: Pulse,
    pub(crate) memory: Arc<Budget>,
    pub(crate) table: BirdTable,
    /// Set after construction, because creating the links requires the data plane.
    pub(crate) links: OnceLock<Arc<dyn Links>>,
    /// The supervisors of birds, one on each worker thread. Must be set before the first hatch.
    pub(crate) workers: OnceLock<Vec<Recipient<StartInstances>>>,
    /// Set before the first hatch if the nest has a store.
    pub(crate) store: OnceLock<Box<dyn BirdStore>>,
    pub(crate) service: Box<dyn Service>,
    pending: PendingCalls,
    parked: Mutex<VecDeque<Parked>>,
    /// The total size of queued messages from other nests. Only large messages are counted.
    waiting_bytes: WaitingBytes,
    ageing: Ageing,
    /// Approximate number of bird lookups that wait for the nest's core.
    waiting: AtomicUsize,
    /// Former ids of this nest. Calls made under these ids still get their answers.
    former: Mutex<Vec<NestId>>,
    forwarded: Mutex<Forwarded>,
    pub(crate) unproven: Unproven,
    /// Links to peers that have left the flock, each with a deadline. Our calls over such a link
    /// don't fail when it closes, because the peer may have forwarded them. The peer has until the
    /// deadline to report where each call went. After that, the unreported calls fail.
    parted: Mutex<Vec<(LinkId, Time)>>,
    /// Runs user code outside of birds, such as the `drop` of messages, so that this code can't
    /// block the control thread. Not set in the simulator, which uses the calling thread instead.
    pub(crate) side_thread: OnceLock<Executor>,
    /// Counts the side thread's unfinished jobs: each job holds a clone of this `Arc`.
    side_jobs: Arc<()>,
    closed: AtomicBool,
    /// Set to `true` if this nest takes too long to leave the flock. Its birds then end without
    /// finishing their calls.
    cut_short: Watched<bool>,
    pub(crate) stats: stats::Stats,
    pub(crate) dropped_fields: dropped_fields::DroppedFields,
    failed_hatches: failed_hatches::FailedHatches,
    unmet_needs: missing_labels::UnmetNeeds,
    bad_frames: AtomicU64,
    lost_casts: AtomicU64,
    lost_answers: AtomicU64,
    /// Error replies that couldn't be sent yet, each with the time at which retrying stops. Each
    /// reply tells a remote caller that the answer to its call was lost.
    lost_replies: Mutex<Vec<(Time, ReplyHead)>>,
}

impl DataPlane {
    /// Creates a data plane without links and workers, which are set afterwards. `wall` must be the
    /// same clock that the nest's core uses.
    pub(crate) fn new(
        name: NestName,
        view: Arc<View>,
        species: SpeciesTable,
        settings: Settings,
        wall: Clock,
        nest: Arc<dyn NestHandle>,
        service: Box<dyn Service>,
    ) -> Arc<Self> {
        Arc::new(Self {
            name,
            species,
            memory: Budget::new(settings.memory_bytes),
            settings,
            nest,
            me: AtomicU64::new(view.me().0),
            all_read_extended: AtomicBool::new(older::all_read_extended(&view)),
            view: ArcSwap::new(view),
            hlc: AtomicU64::new(0),
            heard: AtomicU64::new(0),
            wall,
            pulse: Pulse::default(),
            table: BirdTable::new(),
            links: OnceLock::new(),
            workers: OnceLock::new(),
            store: OnceLock::new(),
            service,
            pending: PendingCalls::new(),
            parked: Mutex::default(),
            waiting_bytes: WaitingBytes::default(),
            ageing: Ageing::new(),
            waiting: AtomicUsize::new(0),
            former: Mutex::default(),
            forwarded: Mutex::default(),
            unproven: Unproven::default(),
            parted: Mutex::default(),
            side_thread: OnceLock::new(),
            side_jobs: Arc::default(),
            closed: AtomicBool::new(false),
            cut_short: Watched::default(),
            stats: stats::Stats::default(),
            dropped_fields: Default::default(),
            failed_hatches: Default::default(),
            unmet_needs: Default::default(),
            bad_frames: AtomicU64::new(0),
            lost_casts: AtomicU64::new(0),
            lost_answers: AtomicU64::new(0),
            lost_replies: Mutex::default(),
        })
    }

    pub(crate) fn now(&self) -> Time {
        self.wall.now()
    }

    #[inline]
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Returns what this nest knows about a species. `None` if it can't run the species.
    pub(crate) fn species(&self, id: SpeciesId) -> Option<&Species> {
        self.species.get(&id)
    }

    pub(crate) fn all_species(&self) -> impl Iterator<Item = &Species> {
        self.species.values()
    }

    #[inline]
    pub(crate) const fn pending_calls(&self) -> &PendingCalls {
        &self.pending
    }

    /// Finds the bird name with this hash, if the table has one. This is slow: it scans the whole
    /// table.
    pub(crate) fn name_of(&self, hash: u64) -> Option<BirdName> {
        let entries = self.table.entries();
        entries.iter().find(|entry| entry.hash == hash).map(|entry| entry.name.clone())
    }

    /// The id of this nest's current incarnation.
    #[inline]
    pub(crate) fn me(&self) -> NestId {
        NestId(self.me.load(Ordering::Acquire))
    }

    /// Whether `id` is this nest's current id or one of its former ids.
    ///
    /// A former id doesn't count if it now belongs to another member. This can happen after an id
    /// collision: this nest picks a new id, and the other nest keeps the old one.
    #[inline]
    pub(crate) fn is_me(&self, id: NestId) -> bool {
        id == self.me() || self.was_me(id)
    }

    fn was_me(&self, id: NestId) -> bool {
        // Checks the view first to avoid the lock: `id` nearly always belongs to another member.
        let view = self.view.load();
        (view.me() == id || view.member(id).is_none()) && lock(&self.former).contains(&id)
    }

    /// The latest payload format that every nest in the current membership view can read.
    #[inline]
    pub(crate) fn format(&self) -> Format {
        match self.all_read_extended.load(Ordering::Relaxed) {
            true => Format::Extended,
            false => Format::Plain,
        }
    }

    pub(crate) fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    /// How many received frames couldn't be decoded since the nest started.
    pub(crate) fn bad_frames(&self) -> u64 {
        self.bad_frames.load(Ordering::Relaxed)
    }

    pub(crate) fn count_bad_frame(&self) {
        self.bad_frames.fetch_add(1, Ordering::Relaxed);
    }

    /// How many casts (messages that need no answer) were dropped since the nest started. A cast is
    /// dropped if there is no room for it or it can't be encoded.
    pub(crate) fn lost_casts(&self) -> u64 {
        self.lost_casts.load(Ordering::Relaxed)
    }

    /// Logs and counts a cast that can't be sent.
    pub(crate) fn lose_cast(&self, bird: &BirdName, why: &CallError) {
        tracing::debug!(%bird, "dropped a cast: {why}");
        self.count_lost_cast();
    }

    pub(crate) fn count_lost_cast(&self) {
        self.lost_casts.fetch_add(1, Ordering::Relaxed);
    }

    /// Drops a message because a queue is full. A call fails with `Overloaded`; a cast is counted
    /// as lost.
    pub(crate) fn lose(&self, envelope: Envelope) {
        self.stats.overloaded.fetch_add(1, Ordering::Relaxed);
        if !envelope.info().is_call {
            self.count_lost_cast();
        }
        envelope.fail(CallError::Overloaded);
    }

    /// Resolves at `deadline`, or earlier if this nest takes too long to leave the flock. In that
    /// case all birds must end at once.
    pub(crate) async fn out_of_time(&self, deadline: tokio::time::Instant) {
        tokio::select! {
            biased;
            () = self.cut_short() => {}
            () = tokio::time::sleep_until(deadline) => {}
        }
    }

    /// Resolves if this nest takes too long to leave the flock.
    pub(crate) async fn cut_short(&self) {
        self.cut_short.wait_for(|cut| *cut).await;
    }

    /// Whether any call or cast is still queued on this nest, either in an inbox or awaiting a
    /// route.
    pub(crate) fn has_waiting_messages(&self) -> bool {
        let waits = |entry: &Arc<BirdEntry>| entry.with(|state| !state.inbox.is_empty());
        Arc::strong_count(&self.side_jobs) > 1
            || !lock(&self.parked).is_empty()
            || self.table.entries().iter().any(waits)
    }

    /// How many messages wait to be routed again.
    #[cfg(any(feature = "metrics", feature = "testing"))]
    pub(crate) fn parked_messages(&self) -> usize {
        lock(&self.parked).len()
    }

    pub(crate) fn local_birds(&self) -> Vec<BirdName> {
        let running = |entry: &Arc<BirdEntry>| entry.phase() == BirdPhase::Running;
        self.table.entries().into_iter().filter(running).map(|entry| entry.name.clone()).collect()
    }

    /// Records the timestamp of a received frame. The greatest timestamp is reported to the nest's
    /// core periodically.
    fn observe(&self, stamp: Hlc) {
        // Check before writing: few frames carry a newer timestamp, and writing every time would
        // cause contention between threads.
        if stamp.0 > self.heard.load(Ordering::Relaxed) {
            self.heard.fetch_max(stamp.0, Ordering::Relaxed);
        }
    }

    /// Runs a task on the side thread, or on the current runtime if there is none.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        match self.side_thread.get() {
            Some(thread) => _ = thread.spawn(task),
            // There is no runtime while a simulated host is being dropped.
            None => drop(tokio::runtime::Handle::try_current().map(|it| it.spawn(task))),
        }
    }

    #[inline]
    pub(crate) fn hlc(&self) -> Hlc {
        Hlc(self.hlc.load(Ordering::Relaxed))
    }

    /// Returns the link to use for the peer `to`.
    ///
    /// If the peer is the call's destination, pass the hash of the bird's name as `bird`. The hash
    /// selects the peer's worker thread. Otherwise pass `None`, for example if the peer only relays
    /// the frame.
    fn link(&self, to: NestId, bird: Option<u64>) -> Option<Arc<dyn DataLink>> {
        self.links.get()?.data(to, bird)
    }
}

impl std::fmt::Debug for DataPlane {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DataPlane").field("name", &self.name).finish_non_exhaustive()
    }
}
