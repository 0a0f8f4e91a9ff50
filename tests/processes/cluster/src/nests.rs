//! Manages the nests of a test flock, and checks invariants across them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Context as _;
use flock_actix::nests::ClusterKey;

use crate::latency_proxy::LatencyProxy;
use crate::nest::Nest;
use crate::poll::eventually;
use crate::protocol::{Answered, Bulk, Command, Loaded, NestSeen, Orders, Raised, Travels, Voice};

/// The timeout for each attempt of a retried call.
const DEADLINE: Duration = Duration::from_secs(1);

/// Maps each bird to the nests that claim to run it.
pub type Census = BTreeMap<String, BTreeSet<String>>;

/// Names for this many birds: `bird-001`, `bird-002` and so on.
pub fn names(birds: usize) -> Vec<String> {
    (1..=birds).map(|n| format!("bird-{n:03}")).collect()
}

/// The nests of one flock, by name. Each is a child process.
#[derive(Debug)]
pub struct Nests {
    program: &'static str,
    nests: BTreeMap<String, Nest>,
    /// The flock's key. If `None`, the nests inherit any key set in this process's environment.
    key: Option<String>,
}

impl Nests {
    /// Starts this many nests on the loopback, named `nest-0`, `nest-1` and so on, and waits until
    /// they all see each other as up. `program` is the nests' program:
    /// `env!("CARGO_BIN_EXE_nest-under-test")`.
    #[track_caller]
    pub fn of(program: &'static str, nests: usize) -> Self {
        let mut all = Self::none(program);
        for n in 0..nests {
            all.join(&format!("nest-{n}"));
        }
        all.agree();
        all
    }

    /// Like [`Self::of`], but with a new key that only these nests have.
    #[track_caller]
    pub fn keyed(program: &'static str, nests: usize) -> Self {
        let key = ClusterKey::generate().expect("cannot generate a key");
        let mut all = Self { key: Some(key.reveal()), ..Self::none(program) };
        for n in 0..nests {
            all.join(&format!("nest-{n}"));
        }
        all.agree();
        all
    }

    /// An empty flock, to which nests can be added.
    pub const fn none(program: &'static str) -> Self {
        Self { program, nests: BTreeMap::new(), key: None }
    }

    /// Starts a nest on the loopback, with all others as seeds.
    #[track_caller]
    pub fn join(&mut self, name: &str) {
        self.join_as(name, |orders| orders);
    }

    /// Starts a nest on the loopback, with these seeds and this weight.
    #[track_caller]
    pub fn join_by(&mut self, name: &str, seeds: Vec<String>, weight: u32) {
        self.join_as(name, |orders| Orders { weight, seeds, ..orders });
    }

    /// Starts a nest on the loopback, with all others as seeds. `more` can change the [`Orders`]
    /// with which the nest starts.
    #[track_caller]
    pub fn join_as(&mut self, name: &str, more: impl FnOnce(Orders) -> Orders) {
        let seeds = self.nests.values().map(|nest| nest.address().into()).collect();
        let orders = more(Orders::on_loopback(name, seeds));
        self.add(Nest::start_with(&[self.program], &orders, self.key.as_deref()));
    }

    /// Starts a nest on the loopback, with all others as seeds. The others connect to it through
    /// this proxy.
    #[track_caller]
    pub fn join_by_detour(&mut self, name: &str, latency_proxy: &LatencyProxy) {
        let advertise = Some(latency_proxy.address().to_owned());
        // The nest comes up with its share only if the others can dial it during its join.
        let bind = harness::reserve_address().to_string();
        latency_proxy.lead_to(&bind);
        self.join_as(name, |orders| Orders { bind, advertise, ..orders });
    }

    /// Adds a nest that is already running.
    pub fn add(&mut self, nest: Nest) {
        self.nests.insert(nest.name().into(), nest);
    }

    /// The nest of this name.
    #[track_caller]
    pub fn nest(&self, name: &str) -> &Nest {
        self.nests.get(name).unwrap_or_else(|| panic!("there is no {name}"))
    }

    /// All nests.
    pub fn all(&self) -> impl Iterator<Item = &Nest> {
        self.nests.values()
    }

    /// Removes a nest from this collection without ending its process.
    #[track_caller]
    pub fn take(&mut self, name: &str) -> Nest {
        self.nests.remove(name).unwrap_or_else(|| panic!("there is no {name}"))
    }

    /// Kills a nest with SIGKILL.
    #[track_caller]
    pub fn kill(&mut self, name: &str) {
        self.take(name).kill();
    }

    /// Sends SIGTERM to a nest, and waits for its process to exit successfully.
    ///
    /// # Errors
    /// If there is no such nest, or if its process fails or still runs after `within`.
    pub fn terminate(&mut self, name: &str, within: Duration) -> anyhow::Result<()> {
        self.nests.remove(name).with_context(|| format!("there is no {name}"))?.terminate(within)
    }

    /// Makes a nest leave the flock. Its process exits afterwards.
    #[track_caller]
    pub fn leave(&mut self, name: &str) {
        let left: Result<(), String> = self.nest(name).ask(Command::Leave);
        assert_eq!(left, Ok(()), "{name} couldn't leave the flock");
        self.nests.remove(name);
    }

    /// Waits until these nests all see each other as up, with no suspected or extra members.
    #[track_caller]
    pub fn agree(&self) {
        agree(self.all());
    }

    /// Makes a nest start these birds. All must start.
    #[track_caller]
    pub fn start(&self, nest: &str, names: &[String]) {
        let failed: Vec<String> = self.nest(nest).ask(Command::Start(names.to_vec()));
        assert_eq!(failed, [""; 0]);
    }

    /// Makes a nest start `CounterBird`s, each with a state of this many bytes. All must start.
    #[track_caller]
    pub fn start_tallies(&self, nest: &str, names: &[String], bytes: usize) {
        let started: Bulk =
            self.nest(nest).ask(Command::StartTallies { names: names.to_vec(), bytes });
        assert!(
            started.failed.is_empty(),
            "some birds didn't start, the first: {:?}",
            started.failed.first()
        );
    }

    /// Makes a nest call each `CounterBird` once, without retries.
    #[track_caller]
    pub fn raise_once(&self, nest: &str, names: &[String], deadline: Duration) -> Vec<Raised> {
        let (names, patience) = (names.to_vec(), Duration::ZERO);
        self.nest(nest).ask(Command::Raise { names, deadline, patience })
    }

    /// Makes a nest call each `CounterBird` until it answers. All must answer within this time.
    #[track_caller]
    pub fn raise(&self, nest: &str, names: &[String], within: Duration) -> Vec<Raised> {
        let raise = Command::Raise { names: names.to_vec(), deadline: DEADLINE, patience: within };
        let raised: Vec<Raised> = self.nest(nest).ask(raise);
        let failed: Vec<_> = raised.iter().filter(|raised| raised.told.is_err()).collect();
        assert!(
            failed.is_empty(),
            "{} birds didn't answer, for example {:?}",
            failed.len(),
            head(&failed)
        );
        raised
    }

    /// Lists all "nest is down" events so far, each with the nest that reported it.
    #[track_caller]
    pub fn downs(&self) -> Vec<String> {
        let downs = |nest: &Nest| {
            let events: Vec<String> = nest.ask(Command::Events);
            let downs = events.into_iter().filter(|event| event.ends_with(" is down"));
            downs.map(|down| format!("to {} {}", nest.name(), down.trim())).collect::<Vec<_>>()
        };
        self.all().flat_map(downs).collect()
    }

    /// Clears every nest's record of which birds have moved.
    #[track_caller]
    pub fn forget_travels(&self) {
        self.all().for_each(|nest| nest.ask(Command::ForgetTravels));
    }

    /// The birds that moved away from this nest.
    #[track_caller]
    pub fn gone_from(&self, nest: &str) -> BTreeSet<String> {
        self.nest(nest).ask::<Travels>(Command::Travels).gone
    }

    /// The birds that another nest handed over to this nest. Excludes birds recovered from a dead
    /// nest.
    #[track_caller]
    pub fn come_to(&self, nest: &str) -> BTreeSet<String> {
        self.nest(nest).ask::<Travels>(Command::Travels).come
    }

    /// Asks each process which birds it runs.
    #[track_caller]
    pub fn census(&self) -> Census {
        census(self.all())
    }

    /// The birds that run on two nests at once. Querying all nests isn't atomic, so a moving bird
    /// can show up on both its old and its new nest. This function therefore queries twice, and
    /// reports a bird only if both queries find it on the same nests.
    #[track_caller]
    pub fn doubled(&self) -> Vec<String> {
        let doubled = |census: Census| -> BTreeSet<_> {
            census.into_iter().filter(|(_, homes)| homes.len() > 1).collect()
        };
        let (first, second) = (doubled(self.census()), doubled(self.census()));
        first.intersection(&second).map(|(bird, homes)| format!("{bird} on {homes:?}")).collect()
    }

    /// Waits until each bird in `names` runs exactly once, no other bird runs, and all nests know
    /// where each bird is. Returns each bird's nest.
    #[track_caller]
    pub fn one_life_each(&self, names: &[String], within: Duration) -> BTreeMap<String, String> {
        let mut homes = BTreeMap::new();
        eventually(within, || self.homes(names).map(|found| homes = found));
        homes
    }

    /// Returns the nest of each bird. Checks that each bird in `names` runs exactly once, no other
    /// bird runs, and all nests know where each bird is.
    ///
    /// # Errors
    /// If one of these conditions doesn't hold.
    #[track_caller]
    pub fn homes(&self, names: &[String]) -> Result<BTreeMap<String, String>, String> {
        let census = self.census();
        check_census(&census, names)?;
        let homes = single(census);
        for nest in self.all() {
            let owned: BTreeMap<String, String> = nest.ask(Command::Birds);
            if owned != homes {
                let odd: Vec<_> = owned.iter().filter(|(b, o)| homes.get(*b) != Some(*o)).collect();
                let (name, many) = (nest.name(), odd.len());
                return Err(format!(
                    "{name} expects {many} birds on another nest: {:?}",
                    head(&odd)
                ));
            }
        }
        Ok(homes)
    }

    /// Makes every nest call each of these birds, retrying for up to `within`. Every bird must
    /// answer, and all nests must reach the same instance. Returns each bird's answer.
    #[track_caller]
    pub fn all_answer(&self, names: &[String], within: Duration) -> BTreeMap<String, Voice> {
        self.answer_to(self.all(), names, within)
    }

    /// Like [`Self::all_answer`], but only these nests call.
    #[track_caller]
    pub fn answer_to<'a>(
        &self,
        nests: impl IntoIterator<Item = &'a Nest>,
        names: &[String],
        within: Duration,
    ) -> BTreeMap<String, Voice> {
        let call = || Command::Call { names: names.to_vec(), deadline: DEADLINE, patience: within };
        let asked: Vec<_> =
            nests.into_iter().map(|n| (n.name(), n.begin::<Vec<Answered>>(call()))).collect();
        let mut voices: BTreeMap<String, Voice> = BTreeMap::new();
        let mut violations = Vec::new();
        for (nest, pending) in asked {
            for Answered { name, answer } in pending.wait() {
                match answer {
                    Ok(voice) => match voices.insert(name.clone(), voice.clone()) {
                        Some(other) if other != voice => {
                            violations.push(format!("{nest} reached another instance of {name}: {voice:?} instead of {other:?}"));
                        }
                        _ => {}
                    },
                    Err(e) => violations.push(format!("{nest} can't call {name}: {e}")),
                }
            }
        }
        assert!(
            violations.is_empty(),
            "{} failures, for example {:?}",
            violations.len(),
            head(&violations)
        );
        voices
    }

    /// Makes these nests call these birds continuously, until [`Self::quiet`] is called.
    #[track_caller]
    pub fn load(&self, nests: &[&str], names: &[String]) {
        for nest in nests {
            self.nest(nest).ask::<()>(Command::Load(names.to_vec()));
        }
    }

    /// Ends the continuous calls of these nests, and returns their results.
    #[track_caller]
    pub fn quiet(&self, nests: &[&str]) -> Loaded {
        let ended: Vec<_> = nests
            .iter()
            .map(|nest| (nest, self.nest(nest).begin::<Loaded>(Command::Quiet)))
            .collect();
        let mut total = Loaded { answered: 0, failed: Vec::new() };
        for (nest, ended) in ended {
            let loaded = ended.wait();
            total.answered += loaded.answered;
            total.failed.extend(loaded.failed.iter().map(|failed| format!("{nest} to {failed}")));
        }
        total
    }
}

/// Waits until these nests all see each other as up, with no suspected or extra members.
#[track_caller]
pub fn agree<'a>(nests: impl IntoIterator<Item = &'a Nest>) {
    let nests: Vec<_> = nests.into_iter().collect();
    eventually(Duration::from_secs(15), || check_members(nests.iter().copied()));
}

/// Checks once what [`agree`] waits for.
///
/// # Errors
/// If a nest sees other members. The message names the differences.
#[track_caller]
pub fn check_members<'a>(nests: impl IntoIterator<Item = &'a Nest>) -> Result<(), String> {
    let nests: BTreeMap<&str, &Nest> = nests.into_iter().map(|nest| (nest.name(), nest)).collect();
    let seen = |&name: &&str| NestSeen { name: name.into(), up: true, suspected: false };
    let all: Vec<NestSeen> = nests.keys().map(seen).collect();
    for nest in nests.values() {
        let mut seen: Vec<NestSeen> = nest.ask(Command::Nests);
        seen.sort();
        if seen != all {
            let lacking: Vec<_> = all.iter().filter(|member| !seen.contains(member)).collect();
            seen.retain(|member| !all.contains(member));
            return Err(format!("{} sees {seen:?} instead of {lacking:?}", nest.name()));
        }
    }
    Ok(())
}

/// Asks each of these processes which birds it runs.
#[track_caller]
pub fn census<'a>(nests: impl IntoIterator<Item = &'a Nest>) -> Census {
    let asked: Vec<_> =
        nests.into_iter().map(|n| (n.name(), n.begin::<Vec<String>>(Command::Local))).collect();
    let mut homes = Census::new();
    for (nest, local) in asked {
        for bird in local.wait() {
            homes.entry(bird).or_default().insert(nest.into());
        }
    }
    homes
}

/// Checks that each of these birds runs exactly once, and no other bird runs.
///
/// # Errors
/// If any bird is missing, unexpected or duplicated. The message lists these birds.
pub fn check_census(census: &Census, names: &[String]) -> Result<(), String> {
    let want: BTreeSet<_> = names.iter().collect();
    let missing: Vec<_> = want.iter().filter(|name| !census.contains_key(**name)).collect();
    let strange: Vec<_> = census.keys().filter(|name| !want.contains(name)).collect();
    let doubled: Vec<_> = census.iter().filter(|(_, homes)| homes.len() > 1).collect();
    if missing.is_empty() && strange.is_empty() && doubled.is_empty() {
        return Ok(());
    }
    Err(format!(
        "{} birds don't run {:?}, {} unexpected birds run {:?}, {} run twice {:?}",
        missing.len(),
        head(&missing),
        strange.len(),
        head(&strange),
        doubled.len(),
        head(&doubled)
    ))
}

/// The nest of each bird. If a bird runs on several nests, picks the first.
pub fn single(census: Census) -> BTreeMap<String, String> {
    let home = |(bird, homes): (String, BTreeSet<String>)| Some((bird, homes.into_iter().next()?));
    census.into_iter().filter_map(home).collect()
}

fn head<T>(all: &[T]) -> &[T] {
    all.get(..3).unwrap_or(all)
}
