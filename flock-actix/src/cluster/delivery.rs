//! The data plane of a nest: delivers calls and casts to the mailboxes of its birds, or sends them to
//! other nests.
//!
//! Uses `transport::interface`, `codec`, `runtime` and `error`. Higher layers call it through
//! [`DataPlane`]: `calls` sends messages, `supervision` runs the birds, and `control` carries out
//! what the core (the nest's state machine) decides.
//!
//! The path of a call:
//!
//! - `pending_calls`: the calls that wait for their outcome.
//! - `send`: finds the mailbox or the link for a message. It also forwards a call whose bird has moved.
//! - `receive`: handles the frames that arrive over links.
//! - `bird_table`: the bird names that this nest knows.
//! - `bird_entry`: the state for one name. `inbox`: the messages that wait for its bird.
//! - `congestion`: tells senders on other nests that a mailbox is nearly full.
//! - `envelope`: a message on its way. `call_info`: its metadata. `boxed_call`: reuses its memory.
//! - `decode`: binds the references in messages and answers to this nest.
//! - `payloads`: decodes what another build may have written, by the rule for its kind.
//! - `field_rules`: refuses values in which a field seems renamed, and tells which fields are dropped.
//! - `builds`: moves a bird to a build of the program that can decode all of its message.
//! - `reply`: sends answers to their callers.
//! - `encoded_calls`: calls from this nest whose message is already encoded.
//! - `hold_state`: whether a transaction holds a bird, and the two messages that don't wait for such a bird.
//! - `service`: calls to a nest itself, and the interface of the layer that answers them.
//! - `recipients`: messages to plain actors on other nests, and to groups.
//!
//! When something goes wrong:
//!
//! - `deadlines`: enforces deadlines, retries messages and expires entries.
//! - `order`: keeps messages in order when their path changes.
//! - `inactive_entries`: the entries without an instance, which `deadlines` checks.
//! - `forwarded`: tracks the calls of other nests that this one has passed on.
//!
//! Birds:
//!
//! - `instances`: starts and ends birds as the core decides. `orders`: what it is told, and what it reports.
//! - `effects`: the core's other decisions. `commands`: the commands that wait for an instance.
//! - `first_calls`: which calls start a bird on demand. `reserved_names`: which ids get no new bird.
//! - `stored_names`: the interface of the store in which birds may sleep.
//! - `reminders`: the messages of reminders, and their delivery to birds without a store.
//! - `firings`: the reminders that an instance must handle before it moves.
//! - `species`: the species that this nest can run, and the limit on their hatches.
//! - `ending`: why an instance ends. `save_limit`: how many birds may save their state at once.
//! - `last_words`: the messages that wait when a bird ends for good.
//! - `epoch`: identifies the period since a bird last lost its state.
//! - `checkpoint_requests`: a bird's pending checkpoint requests.
//!
//! The nest:
//!
//! - `settings`: what the `Builder` has set. `members`: the other nests, and this one's id.
//! - `timestamps`: the timestamps of frames. `shutdown`: whether the nest is closed.
//! - `side_thread`: runs user code that belongs to no bird.
//! - `freeze_detector`: notices that this process was frozen. `gauges`: how long work waits here.
//! - `load_reports`: asks the other nests how long work waits there, for the shedder.
//!
//! For operators:
//!
//! - `stats`, `handled`, `losses`: the counters for metrics.
//! - `failed_hatches`: reports the failed hatches that aren't retried.
//! - `dropped_fields`: the stored fields that this build drops.
//! - `missing_labels`: finds the labels that birds need and no nest has.

pub(crate) mod bird_entry;
pub(crate) mod bird_table;
pub(crate) mod boxed_call;
pub(crate) mod builds;
pub(crate) mod call_info;

pub(crate) mod checkpoint_requests;
pub(crate) mod commands;
mod congestion;
mod deadlines;
pub(crate) mod decode;
pub(crate) mod dropped_fields;
pub(crate) mod effects;
mod encoded_calls;
pub(crate) mod ending;
pub(crate) mod envelope;
pub(crate) mod epoch;
pub(crate) mod failed_hatches;
pub(crate) mod field_rules;
pub(crate) mod firings;
pub(crate) mod first_calls;
mod forwarded;
pub(crate) mod freeze_detector;
mod gauges;
pub(crate) mod handled;
pub(crate) mod hold_state;
mod inactive_entries;
pub(crate) mod inbox;
pub(crate) mod instances;
mod last_words;
pub(crate) mod load_reports;
pub(crate) mod losses;
pub(crate) mod members;
pub(crate) mod missing_labels;
mod order;
pub(crate) mod orders;
pub(crate) mod payloads;
pub(crate) mod pending_calls;
pub(crate) mod receive;
pub(crate) mod recipients;

pub(crate) mod reminders;
pub(crate) mod reply;
mod reserved_names;
pub(crate) mod save_limit;
pub(crate) mod send;
pub(crate) mod service;
pub(crate) mod settings;
pub(crate) mod shutdown;
pub(crate) mod side_thread;
pub(crate) mod species;
pub(crate) mod stats;
pub(crate) mod stored_names;
pub(crate) mod timestamps;

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock};

use actix::Recipient;
use flock_proto::{BirdName, Hlc, NestId, NestName, SpeciesId, Time, View};

use crate::base::runtime::clock::Clock;
use crate::base::runtime::threads::Lane;
use crate::cluster::delivery::congestion::Congestion;
use crate::cluster::delivery::order::flush::Flushes;
use crate::cluster::delivery::order::misrouted::Agreements;
use crate::cluster::delivery::order::moving_sender::Casts;
use crate::cluster::delivery::order::numbers::MessageNumbers;
use crate::cluster::delivery::order::queues::RouteQueues;
use crate::cluster::delivery::order::switch::Routes;

use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase};
use crate::cluster::delivery::bird_table::BirdTable;

use crate::cluster::delivery::forwarded::Forwarded;
use crate::cluster::delivery::freeze_detector::FreezeDetector;
use crate::cluster::delivery::inactive_entries::InactiveEntries;
use crate::cluster::delivery::instances::{Instances, StartInstances};
use crate::cluster::delivery::losses::Losses;
use crate::cluster::delivery::members::Members;

use crate::cluster::delivery::pending_calls::PendingCalls;
use crate::cluster::delivery::service::Service;
use crate::cluster::delivery::settings::Settings;
use crate::cluster::delivery::shutdown::Shutdown;
use crate::cluster::delivery::side_thread::SideThread;
use crate::cluster::delivery::species::{Species, SpeciesTable};
use crate::cluster::delivery::stored_names::BirdStore;
use crate::cluster::delivery::timestamps::Timestamps;

use crate::cluster::memory::Budget;
use crate::cluster::overload::shedder::Shedder;
use crate::cluster::transport::interface::{DataLink, Links, NestHandle};

/// Maximum number of bird lookups that may wait for the nest's core.
const MAX_WAITING: usize = 16_384;

pub(crate) struct DataPlane {
    pub(crate) name: NestName,
    species: SpeciesTable,
    pub(crate) settings: Settings,
    pub(crate) nest: Arc<dyn NestHandle>,
    pub(crate) wall: Clock,
    pub(crate) members: Members,
    pub(crate) timestamps: Timestamps,
    pub(crate) numbers: MessageNumbers,
    pub(crate) shutdown: Shutdown,
    pub(crate) side: SideThread,
    pub(crate) losses: Losses,
    pub(crate) recipients: recipients::Recipients,
    forwarded: Forwarded,
    pub(crate) freeze_detector: FreezeDetector,
    pub(crate) epochs: epoch::Epochs,
    pub(crate) memory: Arc<Budget>,
    /// Set if this nest sheds load.
    pub(crate) shedder: Option<Arc<Shedder>>,
    pub(crate) gauges: gauges::Gauges,
    pub(crate) table: BirdTable,
    /// Set after construction, because creating the links requires the data plane.
    pub(crate) links: OnceLock<Arc<dyn Links>>,
    /// The supervisors of birds, one on each worker thread. Must be set before the first hatch.
    pub(crate) workers: OnceLock<Vec<Recipient<StartInstances>>>,
    /// Set before the first hatch if the nest has a store.
    pub(crate) store: OnceLock<Box<dyn BirdStore>>,
    pub(crate) service: Box<dyn Service>,
    pending: PendingCalls,
    routes: Routes,
    queues: Arc<RouteQueues>,
    flushes: Flushes,
    agreements: Agreements,

    congestion: Congestion,
    pub(crate) casts: Casts,
    inactive_entries: InactiveEntries,
    /// Approximate number of bird lookups that wait for the nest's core.
    waiting: AtomicUsize,
    pub(crate) stats: stats::Stats,
    pub(crate) builds: builds::Builds,
    pub(crate) dropped_fields: dropped_fields::DroppedFields,
    failed_hatches: failed_hatches::FailedHatches,
    unmet_needs: missing_labels::UnmetNeeds,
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
            shedder: settings.shed_after.map(Shedder::new),
            gauges: Default::default(),
            queues: Arc::new(RouteQueues::new(&settings.messages)),
            routes: Routes::new(view.clone()),
            settings,
            nest,
            wall,
            members: Members::new(view),
            timestamps: Timestamps::default(),
            numbers: MessageNumbers::default(),
            shutdown: Shutdown::default(),
            side: SideThread::default(),
            losses: Losses::new(wall),
            recipients: Default::default(),
            forwarded: Forwarded::default(),
            freeze_detector: FreezeDetector::default(),
            epochs: Default::default(),
            table: BirdTable::new(),
            links: OnceLock::new(),
            workers: OnceLock::new(),
            store: OnceLock::new(),
            service,
            pending: PendingCalls::new(),
            flushes: Flushes::default(),
            agreements: Agreements::default(),
            congestion: Congestion::default(),
            casts: Casts::default(),
            inactive_entries: InactiveEntries::new(),
            waiting: AtomicUsize::new(0),

            stats: stats::Stats::default(),
            builds: Default::default(),
            dropped_fields: Default::default(),
            failed_hatches: Default::default(),
            unmet_needs: Default::default(),
        })
    }

    pub(crate) fn now(&self) -> Time {
        self.wall.now()
    }

    #[inline]
    pub(crate) fn me(&self) -> NestId {
        self.members.me()
    }

    pub(crate) fn view(&self) -> Arc<View> {
        self.members.view()
    }

    #[inline]
    pub(crate) fn hlc(&self) -> Hlc {
        self.timestamps.own()
    }

    #[inline]
    pub(crate) fn is_closed(&self) -> bool {
        self.shutdown.is_closed()
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.side.spawn(task);
    }

    pub(crate) const fn instances(self: &Arc<Self>) -> Instances<'_> {
        Instances(self)
    }

    /// Returns what this nest knows about a species. `None` if it can't run the species.
    pub(crate) fn species(&self, id: SpeciesId) -> Option<&Species> {
        self.species.get(&id)
    }

    /// The program's own species.
    pub(crate) fn all_species(&self) -> impl Iterator<Item = &Species> {
        self.hosted_species().filter(|species| !species.is_built_in)
    }

    /// Operators see a built-in species only once it is used.
    #[cfg(feature = "metrics")]
    pub(crate) fn shown_species(&self) -> impl Iterator<Item = &Species> {
        self.hosted_species()
            .filter(|species| !species.is_built_in || species.handled.all().next().is_some())
    }

    /// The program's species and the built-in ones.
    pub(crate) fn hosted_species(&self) -> impl Iterator<Item = &Species> {
        self.species.values()
    }

    #[inline]
    pub(crate) const fn pending_calls(&self) -> &PendingCalls {
        &self.pending
    }

    /// Whether any call or cast is still queued on this nest, either in a mailbox or awaiting a
    /// route.
    pub(crate) fn has_waiting_messages(&self) -> bool {
        self.table.any(|state| !state.inbox.is_empty()) || !self.queues.is_empty()
    }

    /// How many messages wait to be routed again.
    #[cfg(any(feature = "metrics", feature = "testing"))]
    pub(crate) fn delayed_messages(&self) -> usize {
        self.queues.len()
    }

    pub(crate) fn local_birds(&self) -> Vec<BirdName> {
        let running = |entry: &Arc<BirdEntry>| entry.phase() == BirdPhase::Running;
        self.table.entries().into_iter().filter(running).map(|entry| entry.name.clone()).collect()
    }

    /// Returns the link to use for the peer `to`. `bird` is the hash of the called bird's name, which selects the peer's
    /// worker thread, or `None` for a frame to the nest itself.
    fn link(&self, to: NestId, bird: Option<u64>) -> Option<Arc<dyn DataLink>> {
        self.links.get()?.data(to, bird)
    }

    /// The links that this nest has dialled to a peer: all, or those that messages to one bird take.
    fn links_to(&self, peer: NestId, bird: Option<u64>) -> Vec<Arc<dyn DataLink>> {
        self.links.get().map(|links| links.dialled_to(peer, bird)).unwrap_or_default()
    }

    /// The lane of the current task or thread.
    fn lane(&self) -> Lane {
        self.links.get().map_or(Lane::Shared, |links| links.lane())
    }
}

impl std::fmt::Debug for DataPlane {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DataPlane").field("name", &self.name).finish_non_exhaustive()
    }
}
