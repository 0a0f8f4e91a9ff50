//! Simulates several nests in one thread. Each consists only of the core from `flock-proto`,
//! without `flock-actix`. Time is simulated, and no frame is lost unless a test asks for it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use flock_proto::wire::{Frame, Header, Ops};
use flock_proto::{
    BirdName, Config, Delta, DialFailure, Effect, Fingerprint, Hlc, Input, Me, Nest, NestId,
    NestName, NestState, Peer, ReqId, SpeciesId, Time,
};

/// The species of all birds in this simulation. Every nest can hatch it.
const SPECIES: SpeciesId = SpeciesId::of("sparrow");

/// The kinds of frames that synchronise registries.
const OF_REGISTERS: std::ops::RangeInclusive<u8> = 20..=29;

/// Simulated nests, each linked with all others.
#[derive(Debug)]
pub(super) struct Cores {
    now: Time,
    nests: Vec<Option<Nest>>,
    /// Frames in transit, as (sender, receiver, bytes).
    wire: VecDeque<(usize, usize, Bytes)>,
    links: BTreeSet<(usize, usize)>,
    /// Nests that are cut off from registry replication: registry frames to and from them are
    /// dropped.
    deaf: BTreeSet<usize>,
    last_req: u64,
    /// The registry frames delivered so far: (number of frames, total bytes). The bytes include
    /// length prefixes.
    pub(super) traffic: (u64, u64),
    /// The CPU time that each nest spent on its last hash ring change.
    pub(super) decisions: BTreeMap<usize, Decision>,
}

/// The CPU time that one nest spent handling a hash ring change.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Decision {
    view: Option<Fingerprint>,
    /// Time to handle the input that changed the ring.
    pub(super) entered: Duration,
    /// Peers acknowledge the new ring. This is the time to handle the last of those acks, or `None`
    /// if the nest needed none.
    pub(super) settled: Option<Duration>,
}

impl Decision {
    /// The total time.
    pub(super) fn took(&self) -> Duration {
        self.entered + self.settled.unwrap_or_default()
    }
}

impl Cores {
    /// Creates this many nests, and lets time pass until [`Self::are_up`] is true.
    ///
    /// # Panics
    /// If the nests aren't up within a minute of simulated time.
    pub(super) fn of(nests: usize, config: &Config) -> Self {
        let mut all = Self {
            now: Time::from_micros(1_700_000_000_000_000),
            nests: Vec::new(),
            wire: VecDeque::new(),
            links: BTreeSet::new(),
            deaf: BTreeSet::new(),
            last_req: 0,
            traffic: (0, 0),
            decisions: BTreeMap::new(),
        };
        for n in 0..nests {
            all.add(n, config);
            // A nest's id consists of the current millisecond and random bits. Nests that start in
            // the same millisecond could get equal ids, so start them a millisecond apart.
            all.pass(Duration::from_millis(1));
        }
        all.pass_until("all are up", Duration::from_secs(60), |all| all.are_up());
        all
    }

    fn add(&mut self, n: usize, config: &Config) {
        let me = Me {
            name: NestName::new(&format!("nest-{n}")).expect("a name"),
            address: n.to_string(),
            weight: 1,
            species: [SPECIES].into(),
            fenced: Default::default(),
            hosting: Default::default(),
            seeds: if n == 0 { Vec::new() } else { vec!["0".into()] },
        };
        self.nests.push(Some(Nest::new(me, config.clone(), n as u64, self.now)));
        self.carry_out(n);
    }

    /// The nest with this number.
    ///
    /// # Panics
    /// If the nest was killed.
    pub(super) fn nest(&self, at: usize) -> &Nest {
        self.nests.get(at).and_then(Option::as_ref).expect("the nest was killed")
    }

    /// The nests that weren't killed, with their numbers.
    fn living(&self) -> impl Iterator<Item = (usize, &Nest)> {
        self.nests.iter().enumerate().filter_map(|(at, nest)| Some((at, nest.as_ref()?)))
    }

    /// Whether the flock is ready. Every nest must see all others as up, and must be allowed to
    /// start and stop the birds that it owns.
    fn are_up(&self) -> bool {
        let count = self.living().count();
        self.living().all(|(_, nest)| {
            let view = nest.view();
            view.members().len() == count
                && view.members().iter().all(|m| m.state == NestState::Up)
                && nest.is_settled_everywhere()
        })
    }

    /// Whether all nests have equal registries.
    pub(super) fn are_equal(&self) -> bool {
        let digests: BTreeSet<_> = self.living().map(|(_, nest)| nest.registry_digest()).collect();
        digests.len() < 2
    }

    /// Sets whether registry frames to and from this nest are dropped.
    pub(super) fn deafen(&mut self, at: usize, deaf: bool) {
        if deaf {
            self.deaf.insert(at);
        } else {
            self.deaf.remove(&at);
        }
    }

    /// Hands an input to a nest, and executes the effects.
    fn feed(&mut self, at: usize, input: Input) {
        let Some(nest) = self.nests.get_mut(at).and_then(Option::as_mut) else { return };
        let (view, settled) = (nest.view().fingerprint(), nest.is_settled_everywhere());
        let begun = Instant::now();
        nest.handle(self.now, input);
        let took = begun.elapsed();
        let (entered, settles) = (nest.view().fingerprint(), nest.is_settled_everywhere());
        let decision = self.decisions.entry(at).or_default();
        if entered != view {
            *decision = Decision { view: Some(entered), entered: took, settled: None };
        } else if decision.view == Some(entered) && !settled && settles {
            decision.settled = Some(took);
        }
        self.carry_out(at);
    }

    /// Asks a nest to start a bird.
    pub(super) fn start(&mut self, at: usize, name: &BirdName, args: &[u8]) {
        let (req, deadline) = (self.req(), self.now + Duration::from_secs(5));
        let (name, args) = (name.clone(), Bytes::copy_from_slice(args));
        self.feed(
            at,
            Input::Start {
                req,
                name,
                species: SPECIES,
                args: args.into(),
                or_get: false,
                deadline,
            },
        );
    }

    /// Asks a nest to stop a bird.
    pub(super) fn stop(&mut self, at: usize, name: &BirdName) {
        let (req, deadline) = (self.req(), self.now + Duration::from_secs(5));
        self.feed(at, Input::Stop { req, name: name.clone(), deadline });
    }

    fn req(&mut self) -> ReqId {
        self.last_req += 1;
        ReqId(self.last_req)
    }

    /// Opens a temporary link to a nest, sends these registry operations, and closes the link.
    pub(super) fn teach(&mut self, at: usize, deltas: &[Delta]) {
        let from = NestId(Hlc::at(self.now).0);
        let name = NestName::new("stranger").expect("a name");
        let peer = Peer { id: from, name, address: "stranger".into() };
        self.feed(at, Input::LinkOpened { peer, dialled: None });
        for delta in deltas {
            let dest = self.nest(at).id();
            let header = Header { hops: 0, stamp: Hlc::at(self.now), author: from, dest };
            let frame = Frame::Ops(Ops { delta: delta.clone(), ack: false }).encode(header);
            self.feed(at, Input::Frame { from, frame });
        }
        self.feed(at, Input::LinkClosed { peer: from });
    }

    /// Kills a nest: its links are closed, and its address refuses connections.
    pub(super) fn kill(&mut self, at: usize) {
        let Some(nest) = self.nests.get_mut(at).and_then(Option::take) else { return };
        self.wire.retain(|(from, to, _)| *from != at && *to != at);
        self.links.retain(|(a, b)| *a != at && *b != at);
        for other in 0..self.nests.len() {
            self.feed(other, Input::LinkClosed { peer: nest.id() });
        }
    }

    /// Advances the time. Frames are delivered without delay.
    pub(super) fn pass(&mut self, span: Duration) {
        let end = self.now + span;
        loop {
            self.bring();
            let due = self.living().map(|(at, nest)| (nest.deadline(), at)).min();
            match due {
                Some((time, at)) if time <= end => {
                    self.now = self.now.max(time);
                    self.feed(at, Input::Tick);
                }
                _ => break,
            }
        }
        self.now = end;
    }

    /// Advances the time until a condition holds. Returns how long that took.
    ///
    /// # Panics
    /// If the condition doesn't hold within this time.
    #[track_caller]
    pub(super) fn pass_until(
        &mut self,
        what: &str,
        within: Duration,
        so: impl Fn(&Self) -> bool,
    ) -> Duration {
        let begun = self.now;
        while !so(self) {
            assert!(self.now.since(begun) <= within, "not within {within:?}: {what}");
            self.pass(Duration::from_millis(10));
        }
        self.now.since(begun)
    }

    fn bring(&mut self) {
        while let Some((from, to, frame)) = self.wire.pop_front() {
            let of_registers = frame.get(1).is_some_and(|kind| OF_REGISTERS.contains(kind));
            if of_registers && (self.deaf.contains(&from) || self.deaf.contains(&to)) {
                continue;
            }
            if of_registers {
                self.traffic.0 += 1;
                self.traffic.1 += frame.len() as u64 + 4;
            }
            let Some(from) = self.nests.get(from).and_then(Option::as_ref) else { continue };
            let from = from.id();
            self.feed(to, Input::Frame { from, frame });
        }
    }

    fn carry_out(&mut self, at: usize) {
        let Some(nest) = self.nests.get_mut(at).and_then(Option::as_mut) else { return };
        let effects: Vec<Effect> = nest.drain().collect();
        let mut inputs = Vec::new();
        for effect in effects {
            match effect {
                Effect::Send { to, frame } => {
                    let to = self.living().find(|(_, nest)| nest.id() == to).map(|(to, _)| to);
                    self.wire.extend(to.map(|to| (at, to, frame)));
                }
                Effect::Dial { address } => self.dial(at, address),
                Effect::DialBack { peer, .. } => {
                    inputs.push(Input::DialledBack { peer, result: Ok(()) });
                }
                Effect::Hatch { name, fence, .. } => inputs.push(Input::Hatched { name, fence }),
                Effect::End { name, fence, .. } => {
                    inputs.push(Input::Ended { name, fence, snapshot: None });
                }
                Effect::Depart { name, fence } => {
                    inputs.push(Input::Departed {
                        name,
                        fence,
                        crashes: Vec::new(),
                        snapshot: None,
                    });
                }
                _ => {}
            }
        }
        inputs.into_iter().for_each(|input| self.feed(at, input));
    }

    fn dial(&mut self, at: usize, address: String) {
        let other: Option<usize> = address.parse().ok();
        let Some(other) = other.filter(|&other| self.nests.get(other).is_some_and(Option::is_some))
        else {
            let why = "no nest listens there".to_owned();
            return self.feed(at, Input::DialFailed { address, how: DialFailure::Closed, why });
        };
        if !self.links.insert((at.min(other), at.max(other))) {
            return;
        }
        let peer = |at: usize| Peer {
            id: self.nest(at).id(),
            name: NestName::new(&format!("nest-{at}")).expect("a name"),
            address: at.to_string(),
        };
        let (here, there) = (peer(at), peer(other));
        self.feed(other, Input::LinkOpened { peer: here, dialled: None });
        self.feed(at, Input::LinkOpened { peer: there, dialled: Some(address) });
    }
}
