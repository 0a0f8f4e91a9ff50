//! [`Builder`], which configures and starts a nest.
//!
//! - `advertise`: the address that other nests dial.
//! - `hosting`: where and when birds run.
//! - `http`: health probes, metrics and the live page.
//! - `listen`: the address to listen on, and the key or certificates.
//! - `seeds`: the addresses through which a nest finds its flock.
//! - `settings`: settings from outside the program, and where each setting takes effect.
//! - `store`: the store that keeps durable birds. `views`: the views that a nest keeps up to date.
//! - `system`: the actix `System` that birds see.

mod advertise;
mod hosting;
#[cfg(feature = "http")]
mod http;
pub(crate) mod listen;
mod seeds;
mod settings;
mod store;
mod system;
mod views;

use std::any::TypeId;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::{AsyncContext, Context};
use flock_proto::{Config, MAX_WEIGHT, Me, Nest, NestName, Policy, Rebalancing};
use tokio::sync::{oneshot, watch};
use tracing::Instrument;

use crate::bird::handlers::Handlers;
use crate::bird::{Bird, message_handler};
use crate::check::reader::Reader;
use crate::control::core_handle::Core;
use crate::control::events::{EventHub, Events};
use crate::control::nest_actor::NestActor;
use crate::control::{directory, epoch_server, lost_store, revivals};
use crate::delivery::receive::FrameReceiver;
use crate::delivery::species::Species;
use crate::delivery::species::SpeciesTable;
use crate::delivery::{self, DataPlane};
use crate::directory::Directory;
use crate::durable;
use crate::durable::jobs::nest_jobs::{self, JobKinds};
use crate::durable::storage::Storage;
use crate::durable::storage::client::Client;
use crate::durable::storage::clocks::Clocks;
use crate::durable::views::definition::Definition;
use crate::durable::views::maintenance::OwnViews;
use crate::durable::views::table::registration::tables_of;
use crate::error::StartError;
use crate::feeds::Feeds;
use crate::flock::Flock;
use crate::flock::leave::Leave;
use crate::flock::parts::NestParts;
use crate::flock::router::Router;
use crate::older;
use crate::overload;
use crate::runtime::clock::Clock;
use crate::runtime::host::Host;
use crate::runtime::sockets::Listener;
use crate::runtime::tasks::BoxFuture;
use crate::runtime::threads::Threads;
#[cfg(feature = "noise")]
use crate::security::noise::Keyring;
use crate::settings::Settings;
use crate::spans;
use crate::store::Store;
use crate::supervision::bird_supervisor::{Launchers, species, start_supervisors};
use crate::supervision::watchdog::Watchdog;
use crate::transport::interface::NestHandle;
use crate::transport::{Identity, LinkConfig, Links};

/// How long a nest without seeds waits before it founds a flock. If the nest has just restarted,
/// its former peers are dialling it once a second, and the wait lets them get through.
const LISTEN_TIME: Duration = Duration::from_millis(1500);

/// How long a nest waits for the host name of a seed to resolve, unless `form_after` is set. The DNS
/// of a Kubernetes cluster remembers a failed look-up for 30 s.
const RESOLVE_TIME: Duration = Duration::from_secs(40);

/// Configures and starts a nest. Get a builder from [`Flock::builder`], set options, then call
/// [`join`](Self::join) or [`local`](Self::local) to start the nest.
///
/// For example, this starts one of three nests. The other two have the same seeds, but different
/// names and addresses:
///
/// ```no_run
/// # use actix::prelude::*;
/// # use flock_actix::{Bird, Flock, Hatching, bird};
/// # struct Ticker;
/// # impl Actor for Ticker { type Context = Context<Self>; }
/// # impl Bird for Ticker {
/// #     type Args = u32;
/// #     async fn hatch(_: u32, _: &Hatching) -> anyhow::Result<Self> { Ok(Ticker) }
/// # }
/// # bird!(Ticker as "ticker" {});
/// # #[actix::main]
/// # async fn main() -> anyhow::Result<()> {
/// let flock = Flock::builder("canaries")
///     .name("nest-1")
///     .bind("127.0.0.1:7101")
///     .seeds(["127.0.0.1:7101", "127.0.0.1:7102", "127.0.0.1:7103"])
///     .species::<Ticker>()
///     .join()
///     .await?;
/// # Ok(())
/// # }
/// ```
///
/// Nests on several machines also need a key: see `Builder::key`. To take these settings from
/// environment variables or a file, see [`settings`](Self::settings).
#[derive(Debug)]
#[must_use = "a builder does nothing until `.join()` or `.local()`"]
pub struct Builder {
    flock: String,
    /// The settings from the builder's methods, the environment or a file.
    chosen: Settings,
    species: SpeciesTable,
    launchers: Launchers,
    system: Option<actix::System>,
    job_kinds: JobKinds,
    views: Vec<fn() -> Definition>,
    /// For each durable species, makes the reader with which [`check`](Self::check) decodes its stored values.
    readers: Vec<fn(&[String]) -> Reader>,
    /// The idle timeout of each species, keyed by the species' wire name.
    idle_times: Vec<(&'static str, Duration)>,
    hosting: flock_proto::Hosting,
    /// Set during the start, if the nest has a store.
    directory: Option<Arc<Directory>>,
    /// A wire name that two species have. The start then fails.
    duplicate: Option<&'static str>,
    pub(crate) config: Config,
    pub(crate) settings: delivery::settings::Settings,
    /// How far this nest's clock is ahead of the machine's clock. Only set in tests.
    pub(crate) clock_ahead: Duration,
    pub(crate) host: Host,
    /// Replaces the addresses of the host. Only set in tests.
    pub(crate) machine_addresses: Option<Vec<IpAddr>>,
    events: Arc<EventHub>,
}

/// What a starting nest has opened, or read from the store, before its components are created.
struct Resources {
    name: NestName,
    advertised: String,
    threads: Arc<Threads>,
    listener: Option<Listener>,
    address: Option<SocketAddr>,
    store: Option<Arc<dyn Store>>,
    views: OwnViews,
    paused_jobs: std::collections::BTreeSet<String>,
    is_work_paused: bool,
    #[cfg(feature = "http")]
    site: Arc<crate::http::Site>,
}

impl Builder {
    pub(crate) fn new(flock: &str) -> Self {
        Self {
            flock: flock.into(),
            chosen: Settings {
                bind: Some("127.0.0.1:0".into()),
                weight: Some(1),
                workers: Some(1),
                ..Settings::default()
            },
            species: SpeciesTable::default(),
            launchers: Launchers::default(),
            system: None,
            job_kinds: JobKinds::new(),
            views: Vec::new(),
            readers: Vec::new(),
            directory: None,
            duplicate: None,
            idle_times: Vec::new(),
            hosting: flock_proto::Hosting::default(),
            config: Config { resolve_for: RESOLVE_TIME, ..Config::default() },
            settings: delivery::settings::Settings::default(),
            clock_ahead: Duration::ZERO,
            host: Host::default(),
            machine_addresses: None,
            events: Arc::default(),
        }
    }

    /// Sets the nest's name, which identifies it across restarts. Default: the address that it
    /// advertises.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.chosen.nest = Some(name.into());
        self
    }

    /// Sets the address to listen on, as `host:port`. Port 0 means any free port. Default:
    /// `127.0.0.1:0`.
    pub fn bind(mut self, address: impl Into<String>) -> Self {
        self.chosen.bind = Some(address.into());
        self
    }

    /// Sets the address that other nests dial, as `host:port`. Default: the address that this nest
    /// listens on. If that is `0.0.0.0` or `[::]`, the default is the machine's address of that
    /// family, provided it has exactly one besides loopback and link-local addresses.
    pub fn advertise(mut self, address: impl Into<String>) -> Self {
        self.chosen.advertise = Some(address.into());
        self
    }

    /// Adds a species that this nest can run.
    pub fn species<B: Bird>(mut self) -> Self {
        self.add_species(species::<B>(), message_handler::of::<B>());
        self.launchers.add::<B>();
        if B::DURABLE {
            self.readers.push(Reader::of::<B>);
            self.views.extend(tables_of(TypeId::of::<B>()));
        }
        if const { B::IMPLEMENTS_MIGRATE && B::MIGRATION.is_none() } {
            tracing::warn!(
                "birds of species {name} lose their state when they move, although the species \
                 implements `Migrate`; add `migrates` to `#[species]`, or declare it with \
                 `bird!(… as \"{name}\", migrates {{ … }})`",
                name = B::SPECIES
            );
        }
        self
    }

    fn add_species(&mut self, new: Species, handlers: &Handlers) {
        // Two species must not share a wire name, so the nest refuses to start if a name is added
        // twice. Adding the same species twice would be harmless, but is refused too. Recognizing
        // that case would mean comparing function pointers, which is unreliable.
        let taken = self
            .species
            .values()
            .find_map(|known| known.names().into_iter().find(|name| new.names().contains(name)));
        self.duplicate = taken.or(self.duplicate);
        if new.rules.durable {
            let kinds = handlers.all().filter_map(|handler| Some(handler.job?.kind(handler.name)));
            self.job_kinds.insert(new.name, kinds.collect());
        }
        self.species.insert(handlers.id, new);
    }

    /// Adds a value that the birds on this nest can read with
    /// [`Hatching::data`](crate::Hatching::data), such as a database pool. A later value replaces an
    /// earlier one of the same type.
    pub fn data<T: Send + Sync + 'static>(mut self, value: T) -> Self {
        self.settings.data.push(Arc::new(value));
        self
    }

    /// Sets the nest's weight. A nest of weight 2 gets about twice as many birds as a nest of
    /// weight 1, and a nest of weight 0 gets none. The largest weight is 64. Default: 1.
    ///
    /// Give weight 0 to a nest without species. Otherwise starts and stops may take an extra hop
    /// through it, and can time out on a slow link.
    ///
    /// Nests of equal weight get nearly equal shares. With 100,000 birds, the fullest of three nests
    /// has at most 3 % more birds than the average. The fullest of ten has at most 6 % more.
    pub const fn weight(mut self, weight: u32) -> Self {
        self.chosen.weight = Some(weight);
        self
    }

    /// Sets whether this nest takes over its share of the birds as soon as it is up, or waits for
    /// [`Flock::rebalance`]. Default: [`Rebalancing::Active`].
    ///
    /// Each nest follows its own setting, so use the same setting for all nests of a flock.
    ///
    /// A passive nest also stops waiting when another nest leaves. So after a rolling restart, only the
    /// last nest stays empty. A nest that waits does run the birds for which no other nest has the
    /// species and labels.
    pub const fn rebalancing(mut self, when: Rebalancing) -> Self {
        self.chosen.rebalancing = Some(when);
        self
    }

    /// Sets a delay before this nest takes over its share of the birds. The delay restarts whenever
    /// the hash ring changes, for example because another nest takes its share. Default: 0.
    ///
    /// The delay lets nests that join in quick succession take their shares together, so birds move
    /// less often. The nest doesn't wait when another nest leaves or dies, or when there are no
    /// birds.
    pub const fn cool_down(mut self, span: Duration) -> Self {
        self.chosen.cool_down = Some(span);
        self
    }

    /// Limits how many birds move from this nest to others at the same time. The minimum is 1.
    /// Default: no overall limit. Whatever the setting, at most 256 birds move to any one nest at a
    /// time.
    ///
    /// This limit applies only to rebalancing, which happens when a nest takes its share of the
    /// birds or changes its weight. It doesn't apply when this nest leaves, or when birds move
    /// after a partition has healed. A bird keeps running and answering calls while it waits to
    /// move.
    ///
    /// A bird whose move waits for long calls or for jobs already counts. So with a low limit, a few
    /// such birds delay the moves of all others.
    pub const fn moves_at_once(mut self, most: usize) -> Self {
        self.chosen.moves_at_once = Some(most);
        self
    }

    /// Limits how many birds per second start to move from this nest. The minimum is 1. Default: no
    /// limit.
    ///
    /// The moves start at even intervals, give or take 10 ms. The limit applies to the same moves
    /// as [`moves_at_once`](Self::moves_at_once).
    pub const fn moves_per_second(mut self, most: u32) -> Self {
        self.chosen.moves_per_second = Some(most);
        self
    }

    /// Sets the number of threads that run birds, at least 1. Default: 1. See also
    /// [`worker_per_core`](Self::worker_per_core).
    pub const fn workers(mut self, workers: usize) -> Self {
        self.chosen.workers = Some(workers);
        self
    }

    /// Runs birds on one thread for each core that the process may use. That number respects the
    /// process's CPU affinity, and the CPU limit of its container.
    pub fn worker_per_core(self) -> Self {
        self.workers(crate::runtime::threads::cores())
    }

    /// Sets how long [`join`](Self::join) looks for an existing flock before it founds a new one.
    /// Default: 2 s, and up to 40 s while the host name of a seed doesn't resolve.
    pub const fn form_after(mut self, wait: Duration) -> Self {
        self.chosen.form_after = Some(wait);
        self
    }

    /// Sets how long [`join`](Self::join) waits for this nest's [name](Self::name) to become free.
    /// The name may still belong to a nest that is leaving, or to an unreachable nest that hasn't
    /// been declared dead yet. Default: 60 s.
    ///
    /// If the name belongs to a live nest that isn't leaving, `join` doesn't wait. It fails with
    /// [`StartError::NameTaken`].
    ///
    /// Of several new processes with one name, one joins. Two cases remain:
    ///
    /// - Processes that reach no common member can both join. When they meet, one runs on as a flock of
    ///   its own until you stop it.
    /// - If a duplicate first reaches a joining nest, the running one may be taken for dead for a
    ///   moment. It rejoins, and the duplicate fails.
    pub const fn wait_for_name(mut self, wait: Duration) -> Self {
        self.chosen.wait_for_name = Some(wait);
        self
    }

    /// Sets how many times a bird may be restarted `within` a time span. One more crash in this
    /// span grounds the bird: it isn't restarted until [`Flock::revive`] is called, or
    /// [`revive_after`](Self::revive_after) has passed. Default: 5 restarts within 30 s.
    pub const fn restarts(mut self, restarts: u32, within: Duration) -> Self {
        self.chosen.restarts = Some(restarts);
        self.chosen.restart_window = Some(within);
        self
    }

    /// Revives each grounded bird after this pause, as often as it is grounded. Its calls fail meanwhile, which
    /// rejects the calls that have crashed it. By default, and with zero, it stays grounded.
    ///
    /// Set this on all nests: the one that owns the bird by then revives it, within about a second. A nest that
    /// has joined meanwhile counts from its join. Each nest revives up to 1,024 birds a second.
    pub const fn revive_after(mut self, pause: Duration) -> Self {
        self.chosen.revive_after = Some(pause);
        self
    }

    /// Sets the size limit for the encoded state of a bird. A larger state of a bird that
    /// [migrates](crate::Migrate) is lost when it moves. A [durable](crate::Stored) bird undoes the
    /// change that makes its state larger. Default: 1 MiB. The upper limit is 4 MiB.
    pub const fn snapshot_bytes(mut self, most: usize) -> Self {
        self.chosen.snapshot_bytes = Some(most);
        self
    }

    /// Limits the total size of messages from other nests in one bird's mailbox. Default: 64 MiB.
    ///
    /// Messages beyond the limit fail with [`CallError::Overloaded`](crate::CallError::Overloaded),
    /// but an empty mailbox accepts a message of any size. A second limit, 16 times this value,
    /// applies to all mailboxes of the nest together.
    ///
    /// Messages from this nest don't count, because they aren't encoded and so have no known size.
    pub const fn inbox_bytes(mut self, most: usize) -> Self {
        self.chosen.inbox_bytes = Some(most);
        self
    }

    /// Limits the memory for checkpoints that this nest holds for birds on other nests (see
    /// [`Standby`](crate::Standby)). Beyond the limit, new checkpoints fail with
    /// [`CheckpointError::Full`](crate::CheckpointError::Full). Default: 256 MiB.
    pub const fn standby_bytes(mut self, most: usize) -> Self {
        self.chosen.standby_bytes = Some(most);
        self
    }

    /// Sets how long this nest may take to hand its birds over when it
    /// [leaves](crate::Flock::leave). Default: 30 s.
    pub const fn leave_timeout(mut self, wait: Duration) -> Self {
        self.chosen.leave_timeout = Some(wait);
        self
    }

    /// Sets how long a bird has to finish its in-flight calls before it stops or moves. Calls that
    /// take longer fail with [`CallError::Interrupted`](crate::CallError::Interrupted). A bird
    /// that moves goes on answering other calls meanwhile. [`Bird::before_end`] then gets the same
    /// time. Default: 5 s.
    ///
    /// A move waits for calls in up to three rounds of this length. Together they get at most two
    /// thirds of the [leave timeout](Self::leave_timeout), but never less than one round. In the second
    /// round, quick calls can overtake slow ones. Nothing overtakes a cast.
    ///
    /// A bird takes no further message if it is stopped or superseded, loses the quorum, ends with the
    /// last nest, or moves within a minute after a partition.
    pub const fn drain_timeout(mut self, wait: Duration) -> Self {
        self.chosen.drain_timeout = Some(wait);
        self
    }

    /// Sets which sides of a network partition may run birds. Give all nests the same policy.
    /// Default: [`Policy::Available`], which lets each side run them.
    ///
    /// On a side that isn't allowed to run birds, requests to start or stop a bird fail with
    /// [`RequestError::NoQuorum`](crate::RequestError::NoQuorum). Once
    /// [`stable_after`](Self::stable_after) has elapsed, the birds on that side stop, and calls
    /// fail with [`CallError::NoQuorum`](crate::CallError::NoQuorum). The other side waits for
    /// `stable_after` plus eight seconds, and then hatches these birds.
    ///
    /// The policy counts unreachable nests as members, too. A nest stops counting once it has
    /// [left](crate::Flock::leave), has been [forgotten](crate::Flock::forget), or has been gone
    /// for an hour.
    pub const fn policy(mut self, policy: Policy) -> Self {
        self.chosen.policy = Some(policy);
        self
    }

    /// Sets the expected number of nests for [`Policy::Majority`]. To run birds, a side of a
    /// partition needs more than half of this number, even if it has only ever seen fewer nests.
    /// Default: 0.
    ///
    /// This matters if nests start during a partition. They have never seen the other side, so
    /// without this setting each side considers itself the majority.
    ///
    /// Neither [`Flock::forget`] nor a leave lowers this number, so lower it if the flock shrinks for
    /// good.
    pub const fn expect(mut self, nests: u32) -> Self {
        self.chosen.expect = Some(nests);
        self
    }

    /// Sets how long this nest keeps running its birds after it loses the quorum required by the
    /// [policy](Self::policy). Default: 2 s.
    pub const fn stable_after(mut self, wait: Duration) -> Self {
        self.chosen.stable_after = Some(wait);
        self
    }

    /// Sets the maximum expected clock skew between nests. Default: 500 ms.
    ///
    /// This matters for [fenced](crate::bird!) species. When a nest dies, its fenced birds wait
    /// this long before they hatch elsewhere. The wait ensures that their new
    /// [fencing tokens](crate::Hatching::fence) are greater than the old ones.
    pub const fn clock_skew(mut self, most: Duration) -> Self {
        self.chosen.clock_skew = Some(most);
        self
    }

    /// Sets whether this nest reports [ready](crate::Health::ready) while it is the flock's only
    /// member. The setting matters only if the seed list contains other nests. Default: true.
    pub const fn ready_when_alone(mut self, ready: bool) -> Self {
        self.chosen.ready_when_alone = Some(ready);
        self
    }

    /// Returns a receiver for all of this nest's events. This includes events from the join itself,
    /// such as unreachable seeds and refused connections.
    pub fn events(&self) -> Events {
        self.events.listen()
    }

    /// Runs the nest on a simulated host: see [`turmoil`](crate::turmoil).
    /// Needs the feature `turmoil`.
    #[cfg(feature = "turmoil")]
    pub fn in_turmoil(mut self, host: &crate::turmoil::Host) -> Self {
        self.host = Host::Turmoil(host.clone());
        self
    }

    /// Starts the nest and joins the flock. The future resolves when the nest is up and has taken
    /// its share of the bird names. If the nest is set to
    /// [take its share later](Self::rebalancing), the future doesn't wait for that.
    ///
    /// If no seed answers within [`form_after`](Self::form_after), the nest founds a flock, because
    /// the first nest of a deployment has no other nest to join. It logs a warning
    /// ([`Event::Alone`](crate::Event::Alone)) and keeps dialling the seeds. If two flocks find
    /// each other later, they merge.
    ///
    /// A nest without seeds founds a flock immediately. But if it has a fixed port, it first
    /// listens for 1.5 s. This gives the former peers of a restarted nest time to dial it.
    ///
    /// Dropping the future shuts the nest down. So does dropping the last [`Flock`] handle later.
    ///
    /// # With a store
    /// The addresses in the store serve as seeds until they are 6 s old. If nothing answers there, this
    /// nest waits at most 10 s. If it is refused there, it founds a flock, keeps dialling, and isn't
    /// ready. So nests that start together with different keys may wait for each other.
    ///
    /// A nest that can't reach its store keeps its members, but admits no new nest with a store.
    /// After 10 s, `join` takes that as a refusal.
    ///
    /// # Errors
    /// - [`NotJoined`](StartError::NotJoined): no seed accepted this nest, and at least one refused
    ///   its key, certificate, flock name, version or clock.
    /// - [`NameTaken`](StartError::NameTaken): another nest of the flock has this nest's name.
    /// - [`TooFewNests`](StartError::TooFewNests): the flock's [policy](Self::policy) doesn't allow
    ///   a new nest at the moment.
    ///
    /// The other errors indicate an invalid setting or an operating system failure: see
    /// [`StartError`]. A failed join leaves no threads or sockets behind.
    pub async fn join(self) -> Result<Flock, StartError> {
        self.warn_of_unused_variables();
        let span = spans::join(&self.flock, self.chosen.nest.as_deref());
        let joined = self.start(true).instrument(span.clone()).await;
        spans::finish(&span, joined.is_err().then_some("failed"));
        joined
    }

    /// Starts a flock that consists of this nest only. The nest opens no socket.
    ///
    /// # Errors
    /// A setting is wrong, or the operating system can't start a thread: see [`StartError`].
    pub async fn local(mut self) -> Result<Flock, StartError> {
        self.warn_of_unused_variables();
        self.chosen.seeds = None;
        self.chosen.form_after = Some(Duration::ZERO);
        self.start(false).await
    }

    /// The future is boxed, so that the code that starts a nest is compiled in this crate, and not again in each
    /// program.
    fn start(self, networked: bool) -> BoxFuture<'static, Result<Flock, StartError>> {
        Box::pin(self.check_and_start(networked))
    }

    async fn check_and_start(mut self, networked: bool) -> Result<Flock, StartError> {
        self.apply_settings();
        crate::runtime::panics::record_locations();
        self.check_seeds()?;
        self.check_keys()?;
        self.prepare_hosting()?;
        self.check_certificate()?;
        if let Some(name) = self.duplicate {
            return Err(StartError::DuplicateSpecies(name));
        }
        nest_jobs::check_names(&self.job_kinds)?;
        if let Some(weight) = self.chosen.weight.filter(|weight| *weight > MAX_WEIGHT) {
            return Err(StartError::BadWeight(weight));
        }
        NestName::new(&self.flock)?;
        if let Some(name) = &self.chosen.nest {
            NestName::new(name)?;
        }
        let store = self.check_store()?;
        let thread = self.chosen.nest.as_deref().unwrap_or(&self.flock);
        let threads = Threads::start(&self.host, thread, self.chosen.workers.unwrap_or(1)).await;
        let threads = Arc::new(threads.map_err(StartError::Thread)?);
        self.system.iter().for_each(|system| threads.share(system));
        if let Some(store) = &store {
            let opened = threads.executors.at(None).spawn(store::open(store.clone()));
            opened.await.unwrap_or(Err(StartError::Closed))?;
            self.check_capabilities(&**store)?;
            self.open_inbox(store.clone(), &threads.executors).await?;
        }
        let listener =
            if networked { Some(self.open_listener(&threads.executors).await?) } else { None };
        // Give former peers time to dial this nest, but only if its port is fixed. With port 0 the
        // nest gets a new port at each start, so they can't find it.
        if networked && !self.bind_address().ends_with(":0") {
            self.config.listen_for = LISTEN_TIME.min(self.config.form_after);
        }
        let address = listener.as_ref().map(Listener::address).transpose();
        let address = address.map_err(|source| self.cant_bind(source))?;
        let advertised = match (&self.chosen.advertise, address) {
            (Some(advertise), _) => advertise.clone(),
            (None, Some(address)) => address.to_string(),
            (None, None) => "local".into(),
        };
        let name = NestName::new(self.chosen.nest.as_ref().unwrap_or(&advertised))?;
        NestName::new(&advertised)?;
        #[cfg(feature = "http")]
        let http = self.prepare_http()?;
        let views = self.declare_views(store.clone(), &threads.executors, &name).await?;
        if let Some(store) = store.clone() {
            let address = networked.then(|| advertised.clone());
            self.enter_directory(store, &threads.executors, &name, address).await?;
        }
        let is_work_paused = self.read_work_pause(store.clone(), &threads.executors).await?;
        let paused_jobs = self.read_pauses(store.clone(), &threads.executors).await;
        let (joining, joined) = oneshot::channel();
        let is_in_simulator = self.host.is_in_simulator();
        let resources = Resources {
            name,
            advertised,
            threads: threads.clone(),
            listener,
            address,
            store,
            views,
            paused_jobs,
            is_work_paused,
            #[cfg(feature = "http")]
            site: http.site.clone(),
        };
        let assembled = threads.on_control(move || self.assemble(resources, joining));
        let flock = assembled.await.map_err(StartError::Thread)?;
        #[cfg(feature = "http")]
        http.start(&flock)?;
        let joined = joined.await.unwrap_or(Err(StartError::Closed));
        if joined.is_err() && !is_in_simulator {
            flock.parts().withdraw().await;
            // Waits until the ports are free, so that the caller can try again at once.
            flock.shut_down().await;
        }
        joined.map(|()| flock)
    }

    /// Creates the nest's components and wires them together. Runs on the control thread.
    fn assemble(
        mut self,
        resources: Resources,
        joining: oneshot::Sender<Result<(), StartError>>,
    ) -> Flock {
        let Resources { name, advertised, threads, listener, address, store, .. } = resources;
        let executors = &threads.executors;
        self.host_claims();
        let loopback_only = self.is_loopback_only();
        let seeds = self.chosen.seeds.unwrap_or_default();
        if !self.clock_ahead.is_zero() {
            let ahead = i64::try_from(self.clock_ahead.as_micros()).unwrap_or(i64::MAX);
            self.settings.system_clock.error.store(ahead, Ordering::Relaxed);
        }
        self.settings.system_clock.host = self.host.clone();
        let system_clock = self.settings.system_clock.clone();
        let clock = Clock::start(&system_clock);
        let fenced = self.species.iter().filter(|(_, species)| species.fenced);
        let fenced = fenced.map(|(id, _)| *id).collect();
        let builds = self.species.iter().map(|(id, species)| (*id, species.types.build));
        self.hosting.builds = Some(builds.collect());
        let me = Me {
            name: name.clone(),
            address: advertised.clone(),
            weight: self.chosen.weight.unwrap_or(1),
            species: self.species.keys().copied().collect(),
            hosting: self.hosting,
            fenced,
            seeds: seeds.clone(),
        };
        let seed = self.host.seed(&advertised);
        let mut config = self.config.clone();
        config.carried_bytes = config.carried_bytes.max(3 * self.settings.snapshot_bytes);
        let nest = Nest::new(me, config, seed, clock.now());
        let context = Context::<NestActor>::new();
        let core = Arc::new(Core::new(context.address(), clock, self.events));
        let storage = store.map(|store| {
            let clocks = Clocks::new(clock, system_clock);
            let core = core.clone();
            let client =
                Client::new(self.flock.clone(), store, clocks, move |event| core.event(event));
            let keep_copies_for = self.settings.keep_copies_for;
            Storage::new(client, self.directory.clone(), keep_copies_for, resources.is_work_paused)
        });
        let feeds = Box::new(Feeds::new(storage.clone()));
        let (view, settings) = (nest.view(), self.settings);
        let plane =
            DataPlane::new(name.clone(), view, self.species, settings, clock, core.clone(), feeds);
        if let Some(storage) = &storage {
            storage.jobs.set_kinds(self.job_kinds);
            storage.jobs.set_paused(&resources.paused_jobs);
            durable::start(storage, &plane, &core, executors, resources.views);
        }
        let (flock, id) = (self.flock, nest.id());
        let identity =
            Identity { flock, nest: name, id, address: advertised, workers: executors.workers() };
        let max_skew = self.config.max_clock_skew;
        let config = LinkConfig {
            #[cfg(feature = "noise")]
            keys: self.chosen.key.and_then(Keyring::new),
            #[cfg(feature = "tls")]
            tls: self.chosen.tls,
            directory: self.directory,
            reads_traces: !older::poses_as_0_1_0(&self.config),
            loopback_only,
            clock,
            max_skew,
            ..LinkConfig::default()
        };
        let sink = Arc::new(FrameReceiver(Arc::downgrade(&plane)));
        let links = Links::new(identity, config, executors.clone(), core.clone(), sink);
        let _ = plane.links.set(links.clone());
        let flock = Flock::new(NestParts {
            core: core.clone(),
            plane: plane.clone(),
            storage: storage.clone(),
            links: Arc::downgrade(&links),
            threads: threads.clone(),
            router: threads.data.start(Router::default),
            address,
            leave: Leave::default(),
            #[cfg(feature = "http")]
            site: resources.site,
            server: watch::Sender::new(()),
        });
        start_supervisors(&flock, &self.launchers);
        executors.at(None).spawn(plane.sweep_forever());
        if !self.host.is_in_simulator() {
            let _ = plane.side.thread.set(executors.at(None).clone());
        }
        directory::start(&core, &links, executors, listener.is_some());
        if let Some(storage) = storage.clone() {
            executors.at(None).spawn(lost_store::watch(plane.clone(), storage, core.clone()));
        }
        executors.at(None).spawn(core.clone().until_closed(plane.memory.clone().enforce(clock)));
        epoch_server::start(core.clone(), &plane);
        if let Some(pause) = self.chosen.revive_after {
            executors.at(None).spawn(core.clone().until_closed(revivals::run(
                core.clone(),
                plane.clone(),
                pause,
            )));
        }
        // Not in a simulation: the process's real memory use would make its runs differ.
        if storage.is_some() && self.host.has_threads() {
            let correction = plane.memory.clone().correct(plane.settings.default_budget);
            executors.at(None).spawn(core.clone().until_closed(correction));
        }
        if plane.settings.stays_awake {
            let watch = plane.memory.clone().limit_awake_birds(clock);
            executors.at(None).spawn(core.clone().until_closed(watch));
        }
        if let Some(listener) = listener {
            links.accept(listener);
            links.keep_alive();
            links.watch(seeds);
        }
        let watchdog = Watchdog::new(threads.arbiters());
        let _ = plane.gauges.threads.set(watchdog.gauges());
        let _ = plane.stats.workers.set(watchdog.activities());
        executors.at(None).spawn(core.clone().until_closed(overload::watch::run(plane.clone())));
        executors.control.spawn(watchdog.watch(Arc::downgrade(&plane)));
        flock.parts().end_with_its_threads();
        context.run(NestActor::new(nest, (core, links, plane), storage, joining));
        flock
    }
}
