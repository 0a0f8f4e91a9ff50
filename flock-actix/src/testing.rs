//! For tests: several nests in one process, with network partitions. Needs the feature `testing`.
//!
//! Begin with `TestFlock`. Its helpers panic on failure.

mod advance;
#[cfg(all(feature = "testing", feature = "noise"))]
pub(crate) mod link_decoders;

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use flock_proto::NestState;
use tokio::time::Instant;

use crate::api::builder::Builder;
use crate::base::runtime::host::Host;
use crate::base::runtime::sockets::dns::Resolver;
#[cfg(target_os = "linux")]
use crate::base::runtime::sockets::held_ports::HeldPorts;
use crate::base::runtime::test_time::{NestTime, TestTime};
use crate::durable::format::time::micros;
use crate::engine::flock::Flock;
pub use crate::store::memory::{Insertion, MemoryStore};
pub use crate::testing::advance::Advanced;

#[cfg(feature = "noise")]
#[doc(hidden)]
pub mod decoders;

/// How long the nests of a test may take to start, or to agree on their members.
const START_WITHIN: Duration = Duration::from_secs(20);

/// # Network partitions in tests
impl Flock {
    /// Cuts this nest off from the nests with these names, as if the network lost every packet
    /// between them. Links stay open but silent, and dials time out.
    /// Needs the feature `testing`.
    pub fn cut<S: AsRef<str>>(&self, names: impl IntoIterator<Item = S>) {
        let Some(links) = self.links() else { return };
        let view = self.plane().view();
        for name in names {
            let member = view.members().iter().find(|member| member.name.as_str() == name.as_ref());
            let address = member.map(|member| member.address.to_string());
            links.partition.cut(address.into_iter().chain([name.as_ref().to_owned()]));
        }
    }

    /// Performs a handshake with the nest at this address and closes the connection, for example to
    /// measure how long a handshake takes.
    /// Needs the feature `testing`.
    ///
    /// # Errors
    /// The text says why the handshake failed: nothing answers at the address, or the nest there
    /// refuses this one.
    #[doc(hidden)]
    pub async fn handshake(&self, address: &str) -> Result<(), String> {
        match self.links() {
            Some(links) => links.handshake(address.into()).await,
            None => Err("the nest is shut down".into()),
        }
    }

    /// Ends all network partitions that were created by calling [`cut`](Flock::cut) on this nest.
    /// Needs the feature `testing`.
    pub fn heal(&self) {
        if let Some(links) = self.links() {
            links.partition.heal();
        }
    }
}

/// # The clock in tests
impl Builder {
    /// Sets the nest's clock ahead of the machine's by this much.
    #[doc(hidden)]
    pub const fn clock_ahead(mut self, ahead: Duration) -> Self {
        self.clock_ahead = ahead;
        self
    }

    /// Uses this clock as the system clock. The test may change it while the nest runs.
    /// Needs the feature `testing`.
    pub fn clock(mut self, clock: &TestClock) -> Self {
        self.settings.system_clock.error = clock.0.clone();
        self
    }

    /// Makes a nest that listens on all addresses take these for the addresses of its machine.
    /// Needs the feature `testing`.
    #[doc(hidden)]
    pub fn machine_addresses(mut self, addresses: impl IntoIterator<Item = IpAddr>) -> Self {
        self.machine_addresses = Some(addresses.into_iter().collect());
        self
    }

    /// Resolves host names with this function instead of the machine's resolver. The function
    /// receives `host:port`. It runs on a thread of its own and may block.
    /// Needs the feature `testing`.
    #[doc(hidden)]
    pub fn resolver(
        mut self,
        lookup: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Self {
        self.host = Host::Machine(Resolver::new(lookup));
        self
    }
}

/// A system clock that a test can change, as NTP or a user would. It shows the correct time until
/// it is changed. To let time pass for birds, use [`TestFlock::advance`].
#[derive(Clone, Debug, Default)]
pub struct TestClock(Arc<AtomicI64>);

impl TestClock {
    /// Sets the clock ahead of the correct time by this much.
    pub fn set_ahead(&self, by: Duration) {
        self.0.store(micros(by), Ordering::Relaxed);
    }

    /// Sets the clock behind the correct time by this much.
    pub fn set_behind(&self, by: Duration) {
        self.0.store(-micros(by), Ordering::Relaxed);
    }
}

type Describe = Arc<dyn Fn(Builder) -> Builder + Send + Sync>;

/// Several nests in one process, named `nest-0`, `nest-1`, …
///
/// Messages and replies are encoded even between birds of the same nest. A type that can't be
/// encoded therefore fails the test wherever the birds happen to run.
///
/// The nests that have a [durable](crate::Stored) species share a [store in memory](Self::store),
/// unless their builders set another one.
///
/// Dropping a `TestFlock` ends its nests at once, as if they were killed. A clone of a handle keeps its nest running.
pub struct TestFlock {
    nests: Vec<Option<Flock>>,
    describe: Describe,
    /// The nests that run another build, by their names.
    deployed: BTreeMap<String, Describe>,
    store: MemoryStore,
    delivers_twice: Arc<AtomicBool>,
    time: Arc<TestTime>,
    settle_within: Duration,
    /// Reserves the ports of ended nests, because new nests dial the old addresses in the store.
    #[cfg(target_os = "linux")]
    ports: HeldPorts,
}

impl TestFlock {
    /// Starts this many nests without species. Returns when each nest sees all other nests as up.
    pub async fn new(nests: usize) -> Self {
        Self::with(nests, |nest| nest).await
    }

    /// Starts this many nests, as [`new`](Self::new) does. `describe` configures each nest's
    /// builder, for example with its species.
    pub async fn with(
        nests: usize,
        describe: impl Fn(Builder) -> Builder + Send + Sync + 'static,
    ) -> Self {
        let describe = Arc::new(describe);
        let mut flock = Self {
            nests: Vec::new(),
            describe,
            deployed: BTreeMap::new(),
            store: MemoryStore::new(),
            delivers_twice: Arc::default(),
            time: Arc::default(),
            settle_within: advance::SETTLE_WITHIN,
            #[cfg(target_os = "linux")]
            ports: HeldPorts::default(),
        };
        for i in 0..nests {
            flock.start_nest(&format!("nest-{i}")).await;
        }
        flock.agree().await;
        flock
    }

    /// Returns a nest by its number.
    ///
    /// # Panics
    /// If there is no nest with this number, or it was killed.
    #[track_caller]
    pub fn nest(&self, i: usize) -> &Flock {
        match self.nests.get(i) {
            Some(Some(nest)) => nest,
            Some(None) => panic!("nest {i} was killed"),
            None => panic!("there is no nest {i}"),
        }
    }

    /// Returns all nests that weren't killed.
    pub fn nests(&self) -> impl Iterator<Item = &Flock> {
        self.nests.iter().flatten()
    }

    /// Starts another nest, waits until it is up, and returns its number.
    ///
    /// # Panics
    /// If the nest doesn't start.
    pub async fn start_nest(&mut self, name: &str) -> usize {
        let nest = self.join(name).await;
        self.nests.push(Some(nest));
        self.nests.len() - 1
    }

    /// Replaces a nest with one of another build, as a deploy or a rollback does. The nest leaves, and one with its
    /// name and number joins, whose builder `describe` configures. Returns when each nest sees all others as up.
    ///
    /// Two builds of a species are two types with the same name in `#[species]`, usually in two modules. Call a
    /// bird through a nest that runs the build whose types you use, as your program would.
    ///
    /// # Panics
    /// If there is no such nest, it was killed, or the new one doesn't start.
    pub async fn deploy(
        &mut self,
        i: usize,
        describe: impl Fn(Builder) -> Builder + Send + Sync + 'static,
    ) {
        let old = self.nest(i).clone();
        if let Err(error) = old.leave().await {
            panic!("{} doesn't leave in order: {error}", old.name());
        }
        self.kill(i).await;
        self.deployed.insert(old.name().into(), Arc::new(describe));
        self.nests[i] = Some(self.join(old.name()).await);
        self.agree().await;
    }

    async fn join(&mut self, name: &str) -> Flock {
        let seeds: Vec<String> =
            self.nests().filter_map(Flock::address).map(|a| a.to_string()).collect();
        // The first nest has no other nest to find, so it forms a flock at once.
        let wait = if seeds.is_empty() { Duration::from_millis(20) } else { START_WITHIN };
        let mut builder =
            Flock::builder("test").name(name).seeds(seeds).form_after(wait).kill_on_drop();
        // Each nest stands for a process, with its own services.
        builder.system = None;
        builder.settings.encodes_all = true;
        builder.settings.system_clock.test = Some(NestTime::new(&self.time));
        builder.settings.delivers_twice = self.delivers_twice.clone();
        // The nests of a test then enter the ring in one change, which is faster.
        builder.settings.settle_timeout = Duration::ZERO;
        let describe = self.deployed.get(name).unwrap_or(&self.describe);
        let builder = describe(builder).default_store(self.store.clone());
        let nest = match tokio::time::timeout(START_WITHIN, builder.join()).await {
            Ok(Ok(nest)) => nest,
            Ok(Err(e)) => panic!("{name} doesn't start: {e:?}"),
            Err(_) => panic!("{name} isn't up after {START_WITHIN:?}"),
        };
        #[cfg(target_os = "linux")]
        if let Some(address) = nest.address() {
            self.ports.share(address);
        }
        nest
    }

    /// Returns the store of the durable birds. A test can make it slow, take it away, or let it lose
    /// the reply to a commit.
    pub const fn store(&self) -> &MemoryStore {
        &self.store
    }

    /// While `twice` is true, each call with an [idempotency key](crate::calls::Outgoing::once) and each message from
    /// an [outbox](crate::Stored::send) is sent again after it has succeeded, as if its reply had been lost. Such a
    /// call returns the second reply, which comes from the store.
    pub fn deliver_twice(&self, twice: bool) {
        self.delivers_twice.store(twice, Ordering::Relaxed);
    }

    /// Kills all nests at once, and starts them again with their names, numbers and builds. Only what is in
    /// the store survives. Returns when each nest sees all other nests as up.
    ///
    /// # Panics
    /// If a nest doesn't start.
    pub async fn restart_all(&mut self) {
        let old = std::mem::take(&mut self.nests);
        let nests = || old.iter().flatten().map(Flock::parts);
        nests().for_each(|nest| nest.shut_down());
        for nest in nests() {
            nest.ended().await;
        }
        for nest in &old {
            match nest {
                Some(nest) => _ = self.start_nest(nest.name()).await,
                None => self.nests.push(None),
            }
        }
        self.agree().await;
    }

    /// Partitions the network between two groups of nests. `one` and `other` list the nests'
    /// numbers.
    pub fn partition(&self, one: &[usize], other: &[usize]) {
        for (side, beyond) in [(one, other), (other, one)] {
            for &i in side {
                self.nest(i).cut(beyond.iter().map(|&j| self.nest(j).name()));
            }
        }
    }

    /// Ends all partitions.
    pub fn heal(&self) {
        self.nests().for_each(Flock::heal);
    }

    /// Ends a nest as if its process had been killed: its sockets close, and the other nests aren't
    /// informed. Returns when the nest's threads have ended.
    ///
    /// # Panics
    /// If there is no such nest.
    pub async fn kill(&mut self, i: usize) {
        let Some(nest) = self.nests.get_mut(i).and_then(Option::take) else {
            panic!("there is no nest {i} to kill");
        };
        nest.parts().shut_down();
        nest.parts().ended().await;
    }

    /// Waits until the surviving nests all see each other as up, and see no other nests.
    ///
    /// # Panics
    /// If that takes too long.
    pub async fn agree(&self) {
        let all = self.nests().count();
        let agreed = || async {
            for nest in self.nests() {
                let seen = nest.nests().await;
                if seen.len() != all || seen.iter().any(|n| n.state != NestState::Up) {
                    return false;
                }
            }
            true
        };
        self.eventually(START_WITHIN, agreed).await;
    }

    /// Waits until this many birds are running, with exactly one instance each.
    ///
    /// # Panics
    /// If that takes longer than `deadline`.
    pub async fn one_life_each(&self, birds: usize, deadline: Duration) {
        let one_each = || async {
            let mut all = Vec::new();
            for nest in self.nests() {
                all.extend(nest.local_birds().await);
            }
            all.sort();
            let instances = all.len();
            all.dedup();
            instances == birds && all.len() == birds
        };
        self.eventually(deadline, one_each).await;
    }

    /// Waits until `true_at_last` returns `true`.
    ///
    /// # Panics
    /// If that takes longer than `deadline`.
    pub async fn eventually<F: Future<Output = bool>>(
        &self,
        deadline: Duration,
        mut true_at_last: impl FnMut() -> F,
    ) {
        let start = Instant::now();
        while !true_at_last().await {
            assert!(start.elapsed() < deadline, "the condition isn't met after {deadline:?}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

impl fmt::Debug for TestFlock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestFlock").field("nests", &self.nests).finish_non_exhaustive()
    }
}
