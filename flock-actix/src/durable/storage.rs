//! The store of one nest: how its birds read and commit.
//!
//! The path of a change:
//!
//! - `gate`: holds the answers of one instance until the state that they could have seen is committed.
//!   `version`: what one commit writes of a bird.
//! - `committer`: commits the changes of many birds together, and retries failed commits.
//! - `queues`: the committer's lanes, in which small writes overtake large ones and those that fail.
//!   `pending_commit`: the trait of what waits in those queues.
//! - `held_up`: the birds whose commits were isolated from the others, because they fail or are huge.
//!
//! The other parts:
//!
//! - `reads`: reads rows, maps and receipts. `loader`: does so for many birds together.
//! - `key_filter`: knows that a receipt doesn't exist, which saves its read. `key_listing`: builds that filter for a
//!   bird with many receipts.
//! - `metadata`: small values that belong to the whole flock. `work_pause`: the value that pauses all background
//!   work.
//! - `rollback_detector`: notices that the store has lost commits that it had confirmed.
//! - `spot_checks`: whether the birds that are awake still match their rows.
//! - `client`: runs each operation of the store. `outage`: whether the store works.
//! - `clocks`: the clocks that durable birds use. `warned`: the warnings that this nest has already logged.

pub(crate) mod client;
pub(crate) mod clocks;
mod committer;
pub(crate) mod gate;
pub(crate) mod held_up;
pub(crate) mod key_filter;
pub(crate) mod key_listing;
mod loader;
pub(crate) mod metadata;
pub(crate) mod outage;
pub(crate) mod pending_commit;
pub(crate) mod queues;
pub(crate) mod reads;
pub(crate) mod rollback_detector;
pub(crate) mod spot_checks;
pub(crate) mod version;
pub(super) mod warned;
pub(crate) mod work_pause;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use flock_proto::{Event, Time};

use crate::base::runtime::threads::Executor;
use crate::cluster::control::observer::ClusterObserver;
use crate::cluster::control::read_lease::Contact;
use crate::cluster::delivery::send::Target;
use crate::cluster::directory::Directory;
use crate::durable::deaths::Deaths;
use crate::durable::failing::FailureSummaries;
use crate::durable::flags::Flags;
use crate::durable::inbox::nest_inbox::NestInbox;
use crate::durable::jobs::nest_jobs::NestJobs;
use crate::durable::outbox::backlog::Backlog;
use crate::durable::row_checks::RowChecks;
use crate::durable::signals::announced::AnnouncedDeletions;
use crate::durable::storage::client::Client;
use crate::durable::storage::clocks::Clocks;
use crate::durable::storage::committer::Committer;
use crate::durable::storage::queues::Lane;
use crate::durable::storage::reads::Reads;
use crate::durable::storage::rollback_detector::RollbackDetector;
use crate::durable::storage::spot_checks::SpotChecks;
use crate::durable::storage::warned::Warned;
use crate::durable::storage::work_pause::WorkPause;
use crate::durable::transactions::nest_transactions::NestTransactions;
use crate::durable::unreachable_birds::KnownUnreachableBirds;
use crate::durable::views::nest_views::NestViews;
use crate::engine::flock::services::NestServices;
use crate::store::Store;

/// Holds the parts that the durable birds of one nest share.
pub(crate) struct Storage {
    pub(crate) flock: String,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) directory: Option<Arc<Directory>>,
    pub(crate) clocks: Arc<Clocks>,
    pub(crate) client: Arc<Client>,
    pub(crate) reads: Arc<Reads>,
    pub(crate) rollback_detector: Arc<RollbackDetector>,
    spot_checks: SpotChecks,
    pub(crate) committer: Arc<Committer>,
    pub(crate) keep_copies_for: Duration,
    pub(crate) work_pause: Option<WorkPause>,

    // What each feature keeps for the whole nest.
    pub(super) outboxes: Backlog,
    pub(super) inbox: NestInbox,
    pub(crate) jobs: NestJobs,
    pub(crate) views: NestViews,
    pub(super) transactions: NestTransactions,
    pub(crate) deaths: Deaths,
    pub(crate) failing: FailureSummaries,
    pub(crate) unreachable_birds: KnownUnreachableBirds,
    pub(super) flags: Flags,
    pub(crate) deletions: AnnouncedDeletions,
    pub(super) warned: Warned,
    pub(super) row_checks: RowChecks,
}

impl Storage {
    pub(crate) fn new(
        client: Client,
        directory: Option<Arc<Directory>>,
        keep_copies_for: Duration,
        work_pause: Option<WorkPause>,
    ) -> Arc<Self> {
        let client = Arc::new(client);
        let rollback_detector = RollbackDetector::new(client.clone());
        Arc::new(Self {
            flock: client.flock.clone(),
            store: client.store.clone(),
            directory,
            clocks: client.clocks.clone(),
            reads: Reads::new(client.clone()),
            committer: Committer::new(client.clone(), rollback_detector.clone()),
            deaths: Deaths::new(client.clocks.clone()),
            keep_copies_for,
            work_pause,
            rollback_detector,
            spot_checks: SpotChecks::default(),
            client,
            outboxes: Backlog::default(),
            inbox: NestInbox::default(),
            jobs: NestJobs::default(),
            views: NestViews::default(),
            transactions: NestTransactions::default(),
            failing: FailureSummaries::default(),
            unreachable_birds: KnownUnreachableBirds::default(),
            flags: Flags::default(),
            deletions: AnnouncedDeletions::default(),
            warned: Warned::default(),
            row_checks: RowChecks::default(),
        })
    }

    /// See [`work_pause`].
    pub(crate) const fn is_work_paused(&self) -> bool {
        self.work_pause.is_some()
    }

    /// The storage of the nest that a reference to a bird is bound to, if that nest has a store.
    pub(super) fn of_bird(bird: &Target) -> Option<&Arc<Self>> {
        NestServices::of(bird.home()?).storage.as_ref()
    }

    /// Starts the tasks that commit and load. They end with the thread, or when the nest shuts down. Commits and the
    /// reads for hatches run on `near_birds`, and all other reads on `loads_on`.
    pub(super) fn start(&self, near_birds: &Executor, loads_on: &Executor) {
        for lane in Lane::ALL {
            near_birds.spawn(self.committer.clone().run(lane));
        }
        self.rollback_detector.start(loads_on);
        self.reads.start(near_birds, loads_on);
    }

    pub(crate) fn random(&self) -> u64 {
        self.clocks.host().seed(&self.flock)
    }

    pub(crate) fn report(&self, event: Event) {
        (self.client.report)(event);
    }
}

impl ClusterObserver for Storage {
    fn on_nest_down(&self) {
        self.deaths.note();
    }

    fn on_agreed_time(&self, ahead: i64) {
        self.clocks.set_agreed_time(ahead);
    }

    fn on_contact(&self, now: Time, contact: Contact) {
        self.client.read_lease.renew(now, contact);
    }
}

#[cfg(all(test, feature = "testing"))]
impl Storage {
    pub(crate) fn in_memory() -> Arc<Self> {
        let system = crate::base::runtime::clock::SystemClock::default();
        let clocks = Clocks::new(crate::base::runtime::clock::Clock::start(&system), system);
        let store = Arc::new(crate::store::memory::MemoryStore::new());
        Self::new(
            Client::new("test".into(), store, clocks, drop),
            None,
            Duration::from_secs(3600),
            None,
        )
    }
}

impl fmt::Debug for Storage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Storage").field("flock", &self.flock).finish_non_exhaustive()
    }
}
