//! [`Builder`], which configures and starts a nest. This file checks the settings, and creates the nest's components.
//! The public methods are in these files:
//!
//! - `start`: the nest's species and name, and the methods that start it.
//! - `store`: the store that keeps durable birds. `views`: the views that a nest keeps up to date.
//! - `listen`: the nest's addresses, and the key or certificates. `advertise` finds the address that other nests dial.
//! - `seeds`: how a nest finds its flock.
//! - `settings`: settings from outside the program, and where each setting takes effect.
//! - `hosting`: where and when birds run.
//! - `http`: health probes, metrics and the dashboard.
//! - `limits`: threads, memory and load shedding.
//! - `failures`: restarts after crashes, and network partitions.
//! - `system`: the actix `System` that birds see.

// rustdoc lists the methods of `Builder` in the order of these modules, so the most needed come first. The empty lines
// keep rustfmt from sorting them.
mod start;
mod store;
mod views;

pub(crate) mod listen;
mod seeds;
mod settings;

mod hosting;
#[cfg(feature = "http")]
mod http;
mod limits;

mod advertise;
mod failures;
mod system;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::{AsyncContext, Context};
use flock_proto::{Config, MAX_WEIGHT, Me, Nest, NestName};
use tokio::sync::{oneshot, watch};

use crate::api::settings::Settings;
use crate::base::error::StartError;
use crate::base::runtime::clock::Clock;
use crate::base::runtime::host::Host;
use crate::base::runtime::sockets::Listener;
use crate::base::runtime::tasks::BoxFuture;
use crate::base::runtime::threads::Threads;
use crate::cluster::control::core_handle::Core;
use crate::cluster::control::events::EventHub;
use crate::cluster::control::nest_actor::NestActor;
use crate::cluster::control::observer::ClusterObserver;
use crate::cluster::control::revivals::Revivals;
use crate::cluster::control::{directory, epoch_server};
use crate::cluster::delivery::builds::identity;
use crate::cluster::delivery::receive::FrameReceiver;
use crate::cluster::delivery::species::Species;
use crate::cluster::delivery::species::SpeciesTable;
use crate::cluster::delivery::{self, DataPlane};
use crate::cluster::directory::Directory;
use crate::cluster::directory::other_versions::VersionCheck;
#[cfg(feature = "noise")]
use crate::cluster::security::noise::Keyring;
use crate::cluster::transport::interface::NestHandle;
use crate::cluster::transport::{Identity, LinkConfig, Links, UserCheck};
use crate::durable;
use crate::durable::jobs::nest_jobs::{self, JobKinds};
use crate::durable::lost_store;
use crate::durable::storage::Storage;
use crate::durable::storage::client::Client;
use crate::durable::storage::clocks::Clocks;
use crate::durable::storage::work_pause::WorkPause;
use crate::durable::views::definition::Definition;
use crate::durable::views::maintenance::OwnViews;
use crate::engine::bird::handlers::Handlers;
use crate::engine::calls::router;
use crate::engine::flock::Flock;
use crate::engine::flock::leave::Leave;
use crate::engine::flock::parts::NestParts;
use crate::engine::flock::services::NestServices;
use crate::engine::supervision::bird_supervisor::{Launchers, start_supervisors};
use crate::engine::supervision::watchdog::Watchdog;
use crate::ops::check::reader::Reader;
use crate::store::Store;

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
/// # use flock_actix::birds::{Bird, Hatching}; use flock_actix::{Flock, bird};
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
/// Nests on several machines also need a cluster key: see `Builder::key`. To take these settings from environment
/// variables or a file, see [`settings`](Self::settings).
#[derive(Debug)]
#[must_use = "a builder does nothing until `.join()` or `.local()`"]
pub struct Builder {
    flock: String,
    /// The settings from the builder's methods, the environment or a file.
    chosen: Settings,
    /// Whether the program has called [`settings`](Self::settings).
    has_taken_settings: bool,
    species: SpeciesTable,
    launchers: Launchers,
    /// `None` gives the birds a `System` of their own.
    pub(crate) system: Option<actix::System>,
    job_kinds: JobKinds,
    views: Vec<fn() -> Definition>,
    /// For each durable species, makes the reader with which [`check`](Self::check) decodes its stored values.
    readers: Vec<fn(&[String]) -> Reader>,
    kills_on_drop: bool,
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
    user_check: UserCheck,
    store: Option<Arc<dyn Store>>,
    views: OwnViews,
    paused_jobs: std::collections::BTreeSet<String>,
    work_pause: Option<WorkPause>,
    #[cfg(feature = "http")]
    site: Arc<crate::ops::http::Site>,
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
            has_taken_settings: false,
            species: SpeciesTable::default(),
            launchers: Launchers::default(),
            system: actix::System::try_current(),
            job_kinds: JobKinds::new(),
            views: Vec::new(),
            readers: Vec::new(),
            directory: None,
            duplicate: None,
            kills_on_drop: false,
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

    /// Runs the nest on a simulated host: see [`turmoil`](crate::turmoil).
    /// Needs the feature `turmoil`.
    #[cfg(feature = "turmoil")]
    #[doc(hidden)]
    pub fn in_turmoil(mut self, host: &crate::turmoil::Host) -> Self {
        self.host = Host::Turmoil(host.clone());
        self
    }

    /// The future is boxed, so that the code that starts a nest is compiled in this crate, and not again in each
    /// program.
    fn start(self, networked: bool) -> BoxFuture<'static, Result<Flock, StartError>> {
        Box::pin(self.check_and_start(networked))
    }

    async fn check_and_start(mut self, networked: bool) -> Result<Flock, StartError> {
        self.apply_settings();
        crate::base::runtime::panics::record_locations();
        crate::recipient::mailbox_key::check_actix()?;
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
        let mut versions = VersionCheck::default();
        if let Some(store) = &store {
            let opened = threads.executors.at(None).spawn(store::open(store.clone()));
            opened.await.unwrap_or(Err(StartError::Closed))?;
            self.check_capabilities(&**store)?;
            versions = self.check_versions(store.clone(), &threads.executors).await?;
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
        let user_check = self.choose_user_check(address)?;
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
            self.enter_directory(store, &threads.executors, &name, address, versions).await?;
        }
        let work_pause = self.read_work_pause(store.clone(), &threads.executors).await?;
        let paused_jobs = self.read_pauses(store.clone(), &threads.executors).await;
        let (joining, joined) = oneshot::channel();
        let is_in_simulator = self.host.is_in_simulator();
        let kills_on_drop = self.kills_on_drop;
        let resources = Resources {
            name,
            advertised,
            threads: threads.clone(),
            listener,
            address,
            user_check,
            store,
            views,
            paused_jobs,
            work_pause,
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
        if joined.is_ok() && !kills_on_drop {
            flock.leave_on_drop();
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
        self.hosting.builds = builds.chain([(identity::PROGRAM, identity::of_program())]).collect();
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
        let nest = Nest::new(me, self.config.clone(), seed, clock.now());
        let context = Context::<NestActor>::new();
        let core = Arc::new(Core::new(context.address(), clock, self.events));
        let storage = store.map(|store| {
            let clocks = Clocks::new(clock, system_clock);
            let core = core.clone();
            let client =
                Client::new(self.flock.clone(), store, clocks, move |event| core.event(event));
            let keep_copies_for = self.settings.keep_copies_for;
            Storage::new(client, self.directory.clone(), keep_copies_for, resources.work_pause)
        });
        let services = Box::new(NestServices::new(storage.clone()));
        let (view, settings) = (nest.view(), self.settings);
        let plane = DataPlane::new(
            name.clone(),
            view,
            self.species,
            settings,
            clock,
            core.clone(),
            services,
        );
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
            messages: plane.settings.messages.clone(),
            #[cfg(feature = "noise")]
            keys: self.chosen.key.or_else(|| resources.user_check.keys()).and_then(Keyring::new),
            #[cfg(feature = "tls")]
            tls: self.chosen.tls,
            directory: self.directory,
            loopback_only,
            user_check: resources.user_check,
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
            router: router::mailbox::start(&threads),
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
        if let Some(revivals) = Revivals::new(self.chosen.revive_after) {
            let revivals = revivals.run(core.clone(), plane.clone());
            executors.at(None).spawn(core.clone().until_closed(revivals));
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
        executors
            .at(None)
            .spawn(core.clone().until_closed(delivery::load_reports::run(plane.clone())));
        executors.control.spawn(watchdog.watch(Arc::downgrade(&plane)));
        flock.parts().end_with_its_threads();
        let observer = storage.map(|storage| storage as Arc<dyn ClusterObserver>);
        context.run(NestActor::new(nest, (core, links, plane), observer, joining));
        flock
    }
}
