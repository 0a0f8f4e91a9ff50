//! Nests that a test controls directly. Time passes and frames travel only when the test says so.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use flock_proto::sim::entries_walked;
use flock_proto::wire::{Frame, Header};
use flock_proto::{
    Answer, BirdName, Config, DialFailure, Effect, Event, Exclusion, Fence, Input, Me, Nest,
    NestId, NestName, NestState, Peer, ReqId, SpeciesId, Time, Why,
};

use crate::common::name;

pub(crate) const SPECIES: SpeciesId = SpeciesId::of("sparrow");

/// Nests with perfect links.
#[derive(Default)]
pub(crate) struct Direct {
    pub(crate) now: Time,
    nests: Vec<Nest>,
    /// Frames in transit: sender, receiver, bytes.
    pub(crate) wire: VecDeque<(usize, usize, Bytes)>,
    /// Birds that were told to hatch, and birds that were told to end. They finish when the test
    /// calls [`Direct::hatch`] or [`Direct::end`].
    pub(crate) hatching: Vec<(usize, BirdName, Fence)>,
    pub(crate) ending: Vec<(usize, BirdName, Fence)>,
    pub(crate) answers: BTreeMap<(usize, ReqId), Answer>,
    last_req: u64,
    links: BTreeSet<(usize, usize)>,
    /// Number of frames that nests sent to compare their registries.
    pub(crate) comparisons: usize,
    /// The `Started` events of each nest.
    pub(crate) started: Vec<(usize, BirdName)>,
    /// Why each bird last hatched.
    pub(crate) why: BTreeMap<BirdName, Why>,
    /// The last state from which each bird was restored.
    pub(crate) restored: BTreeMap<BirdName, Bytes>,
    /// Birds that were told to stop so that they can move to another nest.
    pub(crate) departing: Vec<(usize, BirdName, Fence)>,
    /// Departing birds that were told to take no further calls.
    pub(crate) hurried: Vec<(usize, BirdName)>,
    /// Birds that were told of a rival's end, without getting a new fencing token.
    pub(crate) rivalled: Vec<(usize, BirdName)>,
    /// The states of duplicate instances, which the surviving birds were told to merge.
    pub(crate) merged: Vec<(usize, BirdName, Bytes)>,
    /// The fields `ahead` and `system` of each nest's last `Effect::WallClock`.
    pub(crate) clocks: BTreeMap<usize, (i64, Option<i64>)>,
    /// Reports of wrong clocks: the nest that reports, the nest with the wrong clock, and the
    /// difference in milliseconds.
    pub(crate) skews: Vec<(usize, NestName, i64)>,
    /// How far each nest's clock is ahead of `now`.
    ahead: Vec<Duration>,
    dead: BTreeSet<usize>,
    /// Frames to and from these nests are held back. They stay in transit.
    pub(crate) muted: BTreeSet<usize>,
    /// Like `muted`, and their timers don't fire.
    pub(crate) frozen: BTreeSet<usize>,
    /// The requests of this nest, and the answers to all nests, stay in transit.
    pub(crate) slow_requester: Option<usize>,
    /// The events `NestLeft` and `NestDown`, each with the nest that reported it.
    pub(crate) gone: Vec<(usize, Event)>,
    /// The most entries that a nest has visited for one input.
    pub(crate) longest_step: u64,
    /// Which nest has excluded which, and why. The two get no link again.
    pub(crate) excluded: BTreeMap<(usize, usize), Exclusion>,
}

impl Direct {
    /// A flock of this many nests. All of them are up and idle.
    pub(crate) fn of(nests: usize) -> Self {
        let mut all = Self::none();
        for _ in 0..nests {
            all.add(Duration::ZERO, |_, _| {});
        }
        all.come_up();
        all.pass(Duration::from_secs(2));
        all
    }

    /// An empty flock.
    pub(crate) fn none() -> Self {
        Self { now: Time::from_micros(1_700_000_000_000_000), ..Self::default() }
    }

    /// Adds a nest whose clock is this far ahead. `tune` changes its settings.
    pub(crate) fn add(
        &mut self,
        ahead: Duration,
        tune: impl FnOnce(&mut Me, &mut Config),
    ) -> usize {
        let n = self.nests.len();
        let mut config = Config::default();
        let mut me = Me {
            name: NestName::new(&format!("nest-{n}")).expect("a valid name"),
            address: n.to_string(),
            weight: 1,
            species: [SPECIES].into(),
            fenced: BTreeSet::new(),
            hosting: Default::default(),
            seeds: (0..n).map(|seed| seed.to_string()).collect(),
        };
        tune(&mut me, &mut config);
        self.ahead.push(ahead);
        self.nests.push(Nest::new(me, config, n as u64, self.now + ahead));
        self.carry_out(n);
        n
    }

    /// Lets time pass until all nests are up and have confirmed the same view.
    pub(crate) fn come_up(&mut self) {
        let up = |direct: &Self| {
            direct.nests.iter().all(|nest| {
                let view = nest.view();
                view.members().len() == direct.nests.len()
                    && view.members().iter().all(|m| m.state == NestState::Up)
                    && nest.is_settled_everywhere()
            })
        };
        for _ in 0..10_000 {
            if up(self) {
                return;
            }
            self.pass(Duration::from_millis(1));
        }
        panic!("the nests never came up");
    }

    /// Kills a nest. Its address refuses connections from then on.
    pub(crate) fn kill(&mut self, at: usize) {
        self.dead.insert(at);
        self.wire.retain(|(from, to, _)| *from != at && *to != at);
        self.hatching.retain(|(on, ..)| *on != at);
        self.links.retain(|(a, b)| *a != at && *b != at);
        let peer = self.nests[at].id();
        for other in (0..self.nests.len()).filter(|other| *other != at) {
            self.feed(other, Input::LinkClosed { peer });
        }
    }

    pub(crate) fn nest(&self, at: usize) -> &Nest {
        &self.nests[at]
    }

    pub(crate) fn feed(&mut self, at: usize, input: Input) {
        if self.dead.contains(&at) {
            return;
        }
        let before = entries_walked();
        self.nests[at].handle(self.now + self.ahead[at], input);
        self.longest_step = self.longest_step.max(entries_walked() - before);
        self.carry_out(at);
    }

    pub(crate) fn req(&mut self) -> ReqId {
        self.last_req += 1;
        ReqId(self.last_req)
    }

    /// Creates a request to start a bird with this many bytes of arguments.
    pub(crate) fn start(&mut self, name: &BirdName, args: usize) -> Input {
        let (req, deadline) = (self.req(), self.now + Duration::from_secs(5));
        let args = Bytes::from(vec![7; args]);
        Input::Start {
            req,
            name: name.clone(),
            species: SPECIES,
            args: args.into(),
            or_get: false,
            deadline,
        }
    }

    /// Starts a bird with this many bytes of arguments, as a user on nest `by`.
    pub(crate) fn start_from(&mut self, by: usize, name: &BirdName, args: usize) {
        let start = self.start(name, args);
        self.feed(by, start);
    }

    pub(crate) fn start_all_from(&mut self, by: usize, names: &[BirdName], args: usize) {
        let starts = names.iter().map(|name| self.start(name, args)).collect();
        self.feed(by, Input::Many(starts));
    }

    pub(crate) fn names_of(&self, at: usize, prefix: &str, count: usize) -> Vec<BirdName> {
        let view = self.nests[at].view();
        let all = (0..).map(|n| name(&format!("{prefix}-{n}")));
        all.filter(|name| view.owner(name.hash64()) == Some(view.me())).take(count).collect()
    }

    /// The requests and answers in transit, decoded.
    pub(crate) fn under_way(&self) -> Vec<Frame> {
        let frames = self.wire.iter().filter_map(|(_, _, bytes)| Frame::decode(bytes).ok());
        frames.filter(|f| matches!(f, Frame::Requests(_) | Frame::Responses(_))).collect()
    }

    /// Delivers all frames in transit, and those that are sent in response.
    pub(crate) fn bring(&mut self) {
        while self.bring_one() {}
    }

    /// Opens a link between two nests.
    pub(crate) fn meet(&mut self, a: usize, b: usize) {
        self.dial(a, b.to_string());
    }

    /// Delivers one frame. Returns `false` if none is in transit.
    pub(crate) fn bring_one(&mut self) -> bool {
        let slow = self.slow_requester.map(|at| self.nests[at].id());
        self.bring_one_but(|frame| match frame {
            Frame::Requests(requests) => Some(requests.origin) == slow,
            Frame::Responses(_) => slow.is_some(),
            _ => false,
        })
    }

    /// Delivers the next frame, skipping frames for which `is_held` is true. Returns `false` if
    /// nothing was delivered.
    pub(crate) fn bring_one_but(&mut self, is_held: impl Fn(&Frame) -> bool) -> bool {
        let decode = |bytes: &Bytes| Frame::decode(bytes).expect("nests send valid frames");
        let muted = &self.muted | &self.frozen;
        let next = self.wire.iter().position(|(from, to, bytes)| {
            !muted.contains(from) && !muted.contains(to) && !is_held(&decode(bytes))
        });
        let Some((from, to, frame)) = next.and_then(|at| self.wire.remove(at)) else {
            return false;
        };
        assert!(Header::decode(&frame).is_ok());
        let decoded = Frame::decode(&frame).expect("nests send valid frames");
        self.comparisons += usize::from(matches!(decoded, Frame::Ranges(_)));
        let from = self.nests[from].id();
        self.feed(to, Input::Frame { from, frame });
        true
    }

    /// Lets time pass. Frames arrive immediately. Birds hatch and end only when the test says so.
    pub(crate) fn pass(&mut self, span: Duration) {
        let end = self.now + span;
        loop {
            self.bring();
            let living = (0..self.nests.len())
                .filter(|n| !self.dead.contains(n) && !self.frozen.contains(n));
            let due = living.map(|n| (self.nests[n].deadline(), n));
            let here = |at: Time, n: usize| {
                if at == Time::NEVER {
                    return at;
                }
                Time::from_micros(at.as_micros() - self.ahead[n].as_micros() as u64)
            };
            let due = due.map(|(at, n)| (here(at, n), n)).min();
            match due {
                Some((at, n)) if at <= end => {
                    self.now = self.now.max(at);
                    self.feed(n, Input::Tick);
                }
                _ => break,
            }
        }
        self.now = end;
    }

    /// Completes all pending hatches. Each nest gets a single report about all its birds.
    pub(crate) fn hatch(&mut self) {
        for at in 0..self.nests.len() {
            let here = self.hatching.extract_if(.., |(on, ..)| *on == at);
            let all = here.map(|(_, name, fence)| Input::Hatched { name, fence }).collect();
            self.feed(at, Input::Many(all));
        }
    }

    /// Completes the shutdown of all birds in `ending`.
    pub(crate) fn end(&mut self) {
        for at in 0..self.nests.len() {
            let here = self.ending.extract_if(.., |(on, ..)| *on == at);
            let all =
                here.map(|(_, name, fence)| Input::Ended { name, fence, snapshot: None }).collect();
            self.feed(at, Input::Many(all));
        }
    }

    /// Stops all birds in `departing`, without a snapshot. If such a bird hasn't hatched yet, its
    /// hatch is cancelled.
    pub(crate) fn depart(&mut self) {
        for (at, name, fence) in std::mem::take(&mut self.departing) {
            self.hatching.retain(|(on, other, _)| *on != at || *other != name);
            self.feed(at, Input::Departed { name, fence, crashes: Vec::new(), snapshot: None });
        }
    }

    /// Changes a nest's weight, and gives the nests time to agree on the new view.
    pub(crate) fn weigh(&mut self, at: usize, weight: u32) {
        let req = self.req();
        self.feed(at, Input::Weigh { req, weight });
        self.pass(Duration::from_millis(600));
    }

    /// Replaces the link between two nests. Frames in transit are lost.
    pub(crate) fn break_link(&mut self, a: usize, b: usize) {
        self.wire.retain(|(from, to, _)| ![(a, b), (b, a)].contains(&(*from, *to)));
        self.links.remove(&(a.min(b), a.max(b)));
        for (at, other) in [(a, b), (b, a)] {
            let peer = self.nests[other].id();
            self.nests[at].handle(self.now + self.ahead[at], Input::LinkClosed { peer });
        }
        // Both nests must know that the link has closed before one of them dials.
        [a, b].into_iter().for_each(|at| self.carry_out(at));
    }

    fn at(&self, id: NestId) -> Option<usize> {
        self.nests.iter().position(|nest| nest.id() == id)
    }

    fn carry_out(&mut self, at: usize) {
        let effects: Vec<Effect> = self.nests[at].drain().collect();
        for effect in effects {
            match effect {
                Effect::Send { to, frame } => {
                    if let Some(to) = self.at(to) {
                        self.wire.push_back((at, to, frame));
                    }
                }
                Effect::Exclude { peer, why } => {
                    let other = self.at(peer).expect("a nest");
                    self.excluded.insert((at, other), why);
                    self.break_link(at, other);
                }
                Effect::Dial { address } => self.dial(at, address),
                Effect::DialBack { peer, .. } => {
                    self.feed(at, Input::DialledBack { peer, result: Ok(()) });
                }
                Effect::Hatch { name, fence, why, snapshot, merges, .. } => {
                    self.merged
                        .extend(merges.into_iter().map(|state| (at, name.clone(), state.bytes)));
                    self.restored.extend(snapshot.map(|state| (name.clone(), state.bytes)));
                    self.why.insert(name.clone(), why);
                    self.hatching.push((at, name, fence));
                }
                Effect::End { name, fence, .. } => {
                    self.hatching.retain(|(_, other, _)| *other != name);
                    self.ending.push((at, name, fence));
                }
                Effect::Depart { name, fence } => self.departing.push((at, name, fence)),
                Effect::Hurry { name, .. } => self.hurried.push((at, name)),
                Effect::Rivalled { name, .. } => self.rivalled.push((at, name)),
                Effect::Merge { name, state, .. } => self.merged.push((at, name, state.bytes)),
                Effect::Answer { req, answer } => drop(self.answers.insert((at, req), answer)),
                Effect::WallClock { ahead, system } => {
                    self.clocks.insert(at, (ahead, system));
                }
                Effect::Tell(Event::ClockSkew { nest, ahead_ms }) => {
                    self.skews.push((at, nest, ahead_ms));
                }
                Effect::Tell(event @ (Event::NestLeft(_) | Event::NestDown(_))) => {
                    self.gone.push((at, event))
                }
                Effect::Tell(Event::Started(name)) => self.started.push((at, name)),
                _ => {}
            }
        }
    }

    fn dial(&mut self, at: usize, address: String) {
        // An address is a nest's number. Nothing answers at any other.
        let Ok(other) = address.parse::<usize>() else { return };
        if self.dead.contains(&other) {
            let why = "the nest is dead".into();
            return self.feed(at, Input::DialFailed { address, how: DialFailure::Closed, why });
        }
        for (pair, how) in
            [((other, at), DialFailure::Excluded), ((at, other), DialFailure::Barred)]
        {
            if let Some(why) = self.excluded.get(&pair).map(Exclusion::to_string) {
                return self.feed(at, Input::DialFailed { address, how, why });
            }
        }
        if !self.links.insert((at.min(other), at.max(other))) {
            return;
        }
        let peer = |n: &Nest, address: String| Peer {
            id: n.id(),
            name: n.view().member(n.id()).expect("itself").name.clone(),
            address,
        };
        let (here, there) =
            (peer(&self.nests[at], at.to_string()), peer(&self.nests[other], address.clone()));
        self.feed(other, Input::LinkOpened { peer: here, dialled: None });
        self.feed(at, Input::LinkOpened { peer: there, dialled: Some(address) });
    }
}
