//! Network faults between the hosts.

use std::fmt;
use std::time::Duration;

use flock_proto::Rng;
use turmoil::Sim;

use super::ledger;

/// Maximum [`Fault::Loss`] probability for mild faults, in thousandths.
const MAX_LOSS: u64 = 20;

/// A fault between two hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// All messages between the two hosts are lost, in both directions.
    Cut,
    /// All messages from the first host to the second are lost.
    OneWay,
    /// Messages are held back, and delivered when the fault ends.
    Hold,
    /// Each message has this chance, in thousandths, of making the link fail. A failed link loses
    /// all messages in transit, but soon recovers.
    Loss(u64),
    /// Messages take up to this many milliseconds.
    Slow(u64),
}

/// The network between the hosts, with its current faults.
pub(super) struct Faults {
    hosts: Vec<String>,
    /// Maximum latency without faults, in milliseconds.
    latency: u64,
    active: Vec<ActiveFault>,
}

/// A fault that affects some pairs of hosts for a while.
struct ActiveFault {
    fault: Fault,
    pairs: Vec<(usize, usize)>,
    until: u64,
    /// Whether the fault may split the flock. Some invariants aren't checked during such faults.
    rough: bool,
}

impl Faults {
    pub(super) fn new(hosts: Vec<String>, latency: u64, sim: &Sim<'_>) -> Self {
        let faults = Self { hosts, latency, active: Vec::new() };
        for (a, b) in faults.all_pairs() {
            faults.set_latency(sim, a, b, latency);
        }
        faults
    }

    /// Starts a mild fault, which can't split the flock. Either the fault is short, or the affected
    /// nests can still communicate through a third nest.
    pub(super) fn light(&mut self, sim: &mut Sim<'_>, rng: &mut Rng, hosts: &[usize]) {
        let (fault, millis) = match rng.below(4) {
            0 => (Fault::Hold, 100 + rng.below(700)),
            1 => (Fault::Slow(40 + rng.below(60)), 3_000),
            2 => (Fault::Loss(1 + rng.below(MAX_LOSS)), 500 + rng.below(3_000)),
            _ if hosts.len() > 2 => (Fault::Cut, 500 + rng.below(8_000)),
            _ => return,
        };
        // Allow only one fault at a time, because two cut links could split the flock.
        if self.active.is_empty()
            && let Some(pair) = pick_pair(rng, hosts)
        {
            self.begin(sim, ActiveFault { fault, pairs: vec![pair], until: millis, rough: false });
        }
    }

    /// Starts a fault that may split the flock.
    pub(super) fn rough(&mut self, sim: &mut Sim<'_>, rng: &mut Rng, hosts: &[usize]) {
        let millis = match rng.below(3) {
            0 => 100 + rng.below(1_500),
            _ => 1_500 + rng.below(11_000),
        };
        let fault = match rng.below(8) {
            0..=2 => Fault::Cut,
            3..=4 => Fault::Hold,
            5 => Fault::OneWay,
            6 => Fault::Loss(1 + rng.below(5 * MAX_LOSS)),
            _ => Fault::Slow(200 + rng.below(800)),
        };
        let pairs = match rng.below(3) {
            0 => pick_pair(rng, hosts).into_iter().collect(),
            1 => one_against_all(rng, hosts),
            _ => halves(rng, hosts),
        };
        self.begin(sim, ActiveFault { fault, pairs, until: millis, rough: true });
    }

    /// Cuts this host off from all others.
    pub(super) fn isolate(&mut self, sim: &mut Sim<'_>, host: usize, millis: u64) {
        let pairs = (0..self.hosts.len())
            .filter(|other| *other != host)
            .map(|other| (host, other))
            .collect();
        self.begin(sim, ActiveFault { fault: Fault::Cut, pairs, until: millis, rough: true });
    }

    /// Makes the messages between two hosts take up to `latency` milliseconds.
    pub(super) fn slow_down(
        &mut self,
        sim: &mut Sim<'_>,
        pair: (usize, usize),
        latency: u64,
        millis: u64,
    ) {
        let fault = Fault::Slow(latency);
        self.begin(sim, ActiveFault { fault, pairs: vec![pair], until: millis, rough: true });
    }

    fn begin(&mut self, sim: &mut Sim<'_>, active: ActiveFault) {
        let ActiveFault { fault, mut pairs, until: millis, rough } = active;
        // Allow only one fault at a time per pair of hosts. If two overlapped, ending one would
        // also end the other.
        pairs.retain(|&(a, b)| {
            !self.active.iter().any(|s| s.pairs.contains(&(a, b)) || s.pairs.contains(&(b, a)))
        });
        if pairs.is_empty() {
            return;
        }
        let active = ActiveFault { fault, pairs, until: ledger::now() + millis, rough };
        ledger::note("network", format_args!("{} for {millis} ms", active.describe(&self.hosts)));
        for &(a, b) in &active.pairs {
            self.inject(sim, fault, a, b);
        }
        if !matches!(fault, Fault::Slow(_)) {
            ledger::did(|did| did.partitions += 1);
        }
        self.active.push(active);
    }

    /// Ends the faults that have expired.
    pub(super) fn end_expired(&mut self, sim: &mut Sim<'_>) {
        self.end_where(sim, |active| active.until <= ledger::now());
    }

    /// Ends all faults.
    pub(super) fn clear_up(&mut self, sim: &mut Sim<'_>) {
        self.end_where(sim, |_| true);
    }

    /// Whether any link is cut. The nests at its ends then need a third nest to relay their
    /// messages.
    pub(super) fn is_cut(&self) -> bool {
        self.active.iter().any(|active| active.fault == Fault::Cut)
    }

    pub(super) fn is_any(&self) -> bool {
        !self.active.is_empty()
    }

    /// Whether there is a fault that may split the flock.
    pub(super) fn is_rough(&self) -> bool {
        self.active.iter().any(|active| active.rough)
    }

    fn end_where(&mut self, sim: &mut Sim<'_>, over: impl Fn(&ActiveFault) -> bool) {
        let ended: Vec<ActiveFault> = self.active.extract_if(.., |active| over(active)).collect();
        for active in ended {
            ledger::note("network", format_args!("repaired: {}", active.describe(&self.hosts)));
            for &(a, b) in &active.pairs {
                self.repair(sim, active.fault, a, b);
            }
            if !matches!(active.fault, Fault::Slow(_)) {
                ledger::did(|did| did.repairs += 1);
            }
        }
    }

    fn inject(&self, sim: &mut Sim<'_>, fault: Fault, a: usize, b: usize) {
        let (one, other) = (&*self.hosts[a], &*self.hosts[b]);
        match fault {
            Fault::Cut => sim.partition(one, other),
            Fault::OneWay => sim.partition_oneway(one, other),
            Fault::Hold => sim.hold(one, other),
            Fault::Loss(of_thousand) => {
                sim.set_link_fail_rate(one, other, of_thousand as f64 / 1000.0);
            }
            Fault::Slow(millis) => self.set_latency(sim, a, b, millis),
        }
    }

    fn repair(&self, sim: &mut Sim<'_>, fault: Fault, a: usize, b: usize) {
        let (one, other) = (&*self.hosts[a], &*self.hosts[b]);
        match fault {
            Fault::Cut => sim.repair(one, other),
            Fault::OneWay => sim.repair_oneway(one, other),
            Fault::Hold => sim.release(one, other),
            Fault::Loss(_) => {
                sim.set_link_fail_rate(one, other, 0.0);
                sim.repair(one, other);
            }
            Fault::Slow(_) => self.set_latency(sim, a, b, self.latency),
        }
    }

    fn set_latency(&self, sim: &Sim<'_>, a: usize, b: usize, millis: u64) {
        let (one, other) = (&*self.hosts[a], &*self.hosts[b]);
        sim.set_link_max_message_latency(one, other, Duration::from_millis(millis));
    }

    fn all_pairs(&self) -> Vec<(usize, usize)> {
        let hosts = 0..self.hosts.len();
        hosts.clone().flat_map(|a| hosts.clone().skip(a + 1).map(move |b| (a, b))).collect()
    }
}

impl ActiveFault {
    fn describe(&self, hosts: &[String]) -> String {
        let pairs: Vec<String> =
            self.pairs.iter().map(|(a, b)| format!("{}-{}", hosts[*a], hosts[*b])).collect();
        format!("{} {}", self.fault, pairs.join(" "))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cut => f.write_str("cut"),
            Self::OneWay => f.write_str("cut one way"),
            Self::Hold => f.write_str("held up"),
            Self::Loss(of_thousand) => write!(f, "losing {of_thousand} ‰"),
            Self::Slow(millis) => write!(f, "slow, {millis} ms"),
        }
    }
}

fn pick_pair(rng: &mut Rng, hosts: &[usize]) -> Option<(usize, usize)> {
    let (a, b) = (*rng.pick(hosts)?, *rng.pick(hosts)?);
    (a != b).then_some((a, b))
}

fn one_against_all(rng: &mut Rng, hosts: &[usize]) -> Vec<(usize, usize)> {
    let Some(&one) = rng.pick(hosts) else { return Vec::new() };
    hosts.iter().filter(|other| **other != one).map(|other| (one, *other)).collect()
}

fn halves(rng: &mut Rng, hosts: &[usize]) -> Vec<(usize, usize)> {
    let (left, right): (Vec<usize>, Vec<usize>) = hosts.iter().partition(|_| rng.one_in(2));
    left.iter().flat_map(|a| right.iter().map(move |b| (*a, *b))).collect()
}
