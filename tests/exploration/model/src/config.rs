//! Configurations: what may happen in a run of the model.

use crate::state::{Budget, Id, NAMES, Name, Set, View};

/// Which side of a network partition keeps running birds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    /// Both sides of the partition keep running birds.
    #[default]
    Available,
    /// Only the side with more than half of all nests keeps running birds.
    Majority,
}

/// What a user requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// The user wants to start a bird.
    Start,
    /// The user wants to stop a bird.
    Stop,
}

/// When a user may send a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// The user may send the request at any time. Requests are sent in list order, except during a
    /// partition.
    Ever,
    /// The user may send the request only during a partition.
    Cut,
}

/// A request that a user may send once.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    /// Whether to start or to stop the bird.
    pub wish: RequestKind,
    /// The bird's name.
    pub name: Name,
    /// The nest whose user sends the request.
    pub at: Id,
    /// When the user may send the request.
    pub when: When,
    /// For a start request: the nests that can't run the bird, one bit each.
    pub ineligible: u8,
}

/// The initial state, and how often each kind of event may happen. Events may come in any order.
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// The configuration's name.
    pub called: &'static str,
    /// Number of nests.
    pub nests: usize,
    /// The nests that are up at the beginning, one bit each.
    pub up: u8,
    /// Number of names that birds may have.
    pub names: usize,
    /// The names that have a bird at the beginning, one bit each.
    pub birds: u8,
    /// How often each kind of event may happen.
    pub budget: Budget,
    /// The nests on one side of the network partition, one bit each; 0 if there is never a
    /// partition.
    pub side: u8,
    /// Whether the nests in `side` are frozen during the partition, like processes after `SIGSTOP`.
    pub frozen: bool,
    /// Which side of a network partition keeps running birds.
    pub policy: Policy,
    /// Whether birds take their states along when they move.
    pub migrates: bool,
    /// For each bird that exists at the beginning: the nests that can't run it, one bit each.
    pub ineligible: [u8; NAMES],
    /// Whether every request must be answered without a retry.
    pub prompt: bool,
    /// The requests that users may send.
    pub requests: Vec<Request>,
}

impl Config {
    /// A configuration with this many nests, and no events allowed yet. `up` and `birds` are bit
    /// sets: the nests that are initially up, and the names that initially have a bird.
    pub fn new(called: &'static str, nests: usize, up: u8, birds: u8) -> Self {
        let names = if birds > 1 { NAMES } else { 1 };
        Self { called, nests, up, names, birds, ..Self::default() }
    }

    /// Lets up to this many nests join.
    pub const fn joins(mut self, joins: u8) -> Self {
        self.budget.joins = joins;
        self
    }

    /// Lets up to this many nests leave.
    pub const fn leaves(mut self, leaves: u8) -> Self {
        self.budget.leaves = leaves;
        self
    }

    /// Lets up to this many nests crash.
    pub const fn crashes(mut self, crashes: u8) -> Self {
        self.budget.crashes = crashes;
        self
    }

    /// Lets up to this many links break.
    pub const fn breaks(mut self, breaks: u8) -> Self {
        self.budget.breaks = breaks;
        self
    }

    /// Lets nests declare a running nest dead by mistake this many times.
    pub const fn misjudged(mut self, misjudged: u8) -> Self {
        self.budget.misjudged = misjudged;
        self
    }

    /// Lets up to this many birds end by themselves.
    pub const fn ends(mut self, ends: u8) -> Self {
        self.budget.ends = ends;
        self
    }

    /// Allows up to this many spurious retries, which resend a request although nothing was lost.
    pub const fn repeats(mut self, repeats: u8) -> Self {
        self.budget.repeats = repeats;
        self
    }

    /// Lets birds' states change up to this many times, and makes birds take their states along
    /// when they move.
    pub const fn told(mut self, told: u8) -> Self {
        self.budget.told = told;
        self.migrates = true;
        self
    }

    /// Allows one network partition, between these nests (one bit each) and the others.
    pub const fn cut(mut self, side: u8) -> Self {
        self.side = side;
        self
    }

    /// Freezes the nests that were passed to [`Self::cut`] for the duration of the partition.
    pub const fn frozen(mut self) -> Self {
        self.frozen = true;
        self
    }

    /// Allows only the side with a majority of nests to run birds.
    pub const fn majority(mut self) -> Self {
        self.policy = Policy::Majority;
        self
    }

    fn with(mut self, wish: RequestKind, name: Name, at: Id, when: When) -> Self {
        self.names = self.names.max(name + 1);
        self.requests.push(Request { wish, name, at, when, ineligible: 0 });
        self
    }

    /// Lets a user of this nest start a bird.
    pub fn start(self, name: Name, at: Id) -> Self {
        self.with(RequestKind::Start, name, at, When::Ever)
    }

    /// Lets a user of this nest stop a bird.
    pub fn stop(self, name: Name, at: Id) -> Self {
        self.with(RequestKind::Stop, name, at, When::Ever)
    }

    /// Lets a user of this nest start a bird during the partition.
    pub fn start_in_cut(self, name: Name, at: Id) -> Self {
        self.with(RequestKind::Start, name, at, When::Cut)
    }

    /// Lets a user of this nest stop a bird during the partition.
    pub fn stop_in_cut(self, name: Name, at: Id) -> Self {
        self.with(RequestKind::Stop, name, at, When::Cut)
    }

    /// Restricts the initial bird `name` to these nests (one bit each).
    pub const fn bird_on(mut self, name: Name, nests: u8) -> Self {
        self.ineligible[name] = !nests;
        self
    }

    /// Restricts the bird of the preceding `start` call to these nests (one bit each).
    pub fn on(mut self, nests: u8) -> Self {
        if let Some(start) = self.requests.last_mut() {
            start.ineligible = !nests;
        }
        self
    }

    /// Lets profiles change up to this many times. Each change reassigns names.
    pub const fn profile_changes(mut self, changes: u8) -> Self {
        self.budget.profile_changes = changes;
        self
    }

    /// Requires that every request is answered without a retry.
    pub const fn prompt(mut self) -> Self {
        self.prompt = true;
        self
    }

    /// The nests that may run a bird. The bird is the one that `request` starts. If `request` is
    /// `None`, it is the initial bird called `name`.
    pub(crate) fn eligible(&self, name: Name, request: Option<usize>) -> Set {
        Set(!request.map_or(self.ineligible[name], |request| self.requests[request].ineligible))
    }

    /// Whether all nests in the ring of this view can run the same birds.
    pub(crate) fn is_uniform(&self, view: View) -> bool {
        let ups = view.ups().0;
        let mut sets =
            self.requests.iter().map(|request| request.ineligible).chain(self.ineligible);
        sets.all(|set| set & ups == 0 || set & ups == ups)
    }

    /// Whether a name can change its owner although no nest joins or leaves. The invariants accept
    /// a few outcomes only in such configurations.
    pub(crate) fn has_placement(&self) -> bool {
        self.budget.profile_changes > 0
            || self.ineligible != [0; NAMES]
            || self.requests.iter().any(|request| request.ineligible != 0)
    }

    /// The side of the network partition on which a nest is: 0 or 1.
    pub fn side(&self, id: Id) -> usize {
        usize::from(self.side >> id & 1)
    }

    /// True if no nest ever has a reason to declare another one dead. If so, a bird must never run
    /// on two nests.
    pub const fn is_smooth(&self) -> bool {
        self.budget.crashes == 0 && self.budget.misjudged == 0 && self.side == 0
    }
}
