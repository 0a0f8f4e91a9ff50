//! The data types that make up a state of the model.
//!
//! All values are small and simple, because millions of states are stored, compared and hashed.
//! Nests that a step doesn't change are shared between states (`Rc`).

use std::cell::OnceCell;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::rc::Rc;

use crate::mix::Mix;
use crate::register::{Ops, Register};

/// Maximum number of nests.
pub(crate) const NESTS: usize = 4;
/// Maximum number of names that birds may have.
pub(crate) const NAMES: usize = 2;
/// Maximum number of requests.
pub(crate) const REQUESTS: usize = 3;

pub(crate) type Id = usize;
pub(crate) type Name = usize;
/// Identifies a bird: the number of the registry operation that started it.
pub(crate) type Birth = u8;

/// A set of nests, one bit each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Set(pub u8);

impl Set {
    pub(crate) const ALL: Self = Self(u8::MAX);

    pub(crate) const fn has(self, id: Id) -> bool {
        self.0 >> id & 1 == 1
    }

    pub(crate) const fn insert(&mut self, id: Id) {
        self.0 |= 1 << id;
    }

    pub(crate) const fn remove(&mut self, id: Id) {
        self.0 &= !(1 << id);
    }

    pub(crate) const fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = Id> {
        (0..NESTS).filter(move |&id| self.has(id))
    }
}

impl FromIterator<Id> for Set {
    fn from_iter<I: IntoIterator<Item = Id>>(ids: I) -> Self {
        ids.into_iter().fold(Self(0), |mut set, id| {
            set.insert(id);
            set
        })
    }
}

/// A nest's membership state. Only the nest itself changes its state. The state advances in the
/// order of these variants, and never goes back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Card {
    /// The nest isn't known.
    #[default]
    Unknown,
    /// The nest isn't in the ring yet.
    Joining,
    /// The nest is in the ring.
    Up,
    /// The nest is out of the ring, and hands its birds over.
    Leaving,
    /// The nest has left.
    Left,
}

/// A nest's view: the nests in the ring, those that are leaving, and their profiles. The lower
/// byte holds two bits per nest, and the upper byte holds the version of the profiles.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct View(pub u16);

impl View {
    /// The same members with this version of the profiles.
    pub(crate) const fn with_profiles(self, version: u8) -> Self {
        Self(self.0 & 0xFF | (version as u16) << 8)
    }

    /// The version of the members' profiles. The model has one version for all members.
    pub(crate) const fn profiles(self) -> u8 {
        (self.0 >> 8) as u8
    }

    /// Adds a nest to the view, if it is up or leaving.
    pub(crate) const fn with(self, id: Id, card: Card) -> Self {
        match card {
            Card::Up => Self(self.0 | 1 << (2 * id)),
            Card::Leaving => Self(self.0 | 2 << (2 * id)),
            _ => self,
        }
    }

    pub(crate) const fn has(self, id: Id) -> bool {
        self.0 >> (2 * id) & 3 != 0
    }

    /// Whether this nest is in the ring.
    pub(crate) const fn is_up(self, id: Id) -> bool {
        self.0 >> (2 * id) & 3 == 1
    }

    pub(crate) fn members(self) -> Set {
        (0..NESTS).filter(|&id| self.has(id)).collect()
    }

    /// All nests in the view except this one.
    pub(crate) fn others(self, me: Id) -> Set {
        let mut others = self.members();
        others.remove(me);
        others
    }

    /// All nests in the ring.
    pub(crate) fn ups(self) -> Set {
        (0..NESTS).filter(|&id| self.is_up(id)).collect()
    }

    /// The nest to which the ring assigns a name. That nest owns the name as long as the name is
    /// unused.
    pub(crate) fn ring_owner(self, name: Name) -> Option<Id> {
        self.first(name, Set::ALL)
    }

    /// Returns the first nest of `among` in the name's ring order. The model has no real hash ring:
    /// each name has a hard-coded order of nests for even and for odd versions of the profiles. The
    /// two names have different orders, so a view change can move one name without the other.
    pub(crate) fn first(self, name: Name, among: Set) -> Option<Id> {
        const EVEN: [[Id; NESTS]; NAMES] = [[0, 1, 2, 3], [1, 2, 0, 3]];
        const ODD: [[Id; NESTS]; NAMES] = [[2, 1, 3, 0], [1, 3, 0, 2]];
        let orders = if self.profiles() % 2 == 1 { &ODD } else { &EVEN };
        orders[name].into_iter().find(|&id| self.is_up(id) && among.has(id))
    }
}

/// Identifies an instance of a bird.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Instance {
    pub(crate) birth: Birth,
    /// The instance's fencing token, which is greater for later instances. Two nests that don't
    /// know of each other may use the same token.
    pub(crate) fence: u8,
}

/// A set of instances, each identified by its nest and fencing token.
pub(crate) type Lives = u64;

/// The state that an instance left behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Snapshot {
    /// The instance that had this state, as a set with one element.
    pub(crate) life: Lives,
    /// The instances whose states were merged into this state.
    pub(crate) past: Lives,
    /// The updates that this state contains, one bit each.
    pub(crate) memory: u8,
}

/// The states that a bird takes along when it moves to another nest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Carried {
    /// The state from which the bird continues.
    pub(crate) snapshot: Option<Snapshot>,
    /// States of other instances, to be merged into `snapshot`.
    pub(crate) others: Vec<Snapshot>,
}

impl Carried {
    /// All states, including `snapshot`.
    pub(crate) fn into_all(self) -> impl Iterator<Item = Snapshot> {
        self.snapshot.into_iter().chain(self.others)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum InstancePhase {
    Running,
    /// The instance was told to end.
    Ending,
    /// The instance was told to stop, so that the bird can move to another nest.
    Departing,
}

/// An instance of a bird on a nest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Bird {
    pub(crate) life: Instance,
    pub(crate) phase: InstancePhase,
    /// The instances whose states were merged into this instance.
    pub(crate) past: Lives,
    /// The updates that the instance's state contains, one bit each.
    pub(crate) memory: u8,
    /// True if the bird is gone for good, because it was stopped or ended itself. A later bird with
    /// the same name must not inherit its state.
    pub(crate) ends_here: bool,
}

/// What is left of an instance that ended here because its bird moves to another nest.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Handover {
    pub(crate) life: Instance,
    /// The state that the instance left behind.
    pub(crate) carried: Carried,
    /// The receiver of the pending hand-over, until it answers.
    pub(crate) sent_to: Option<u8>,
}

/// A bird that another nest wants to hand over, and that this nest hasn't taken over yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Offer {
    /// The nest that hands the bird over.
    pub(crate) from: u8,
    /// The instance that the other nest hands over.
    pub(crate) life: Instance,
    /// The state that the instance left behind.
    pub(crate) carried: Carried,
}

/// An instance that ended here because another instance won a conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Lost {
    pub(crate) life: Instance,
    /// The owner that was last told that this instance has ended.
    pub(crate) reported_to: Option<u8>,
    /// The state that the instance left behind.
    pub(crate) left: Option<Snapshot>,
}

/// What a nest stores about one name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Here {
    /// The instance that runs here.
    pub(crate) bird: Option<Bird>,
    /// A stopped instance that is to continue on another nest.
    pub(crate) snap: Option<Handover>,
    /// Birds that other nests want to hand over.
    pub(crate) offers: Vec<Offer>,
    /// For each peer: the instance that the peer listed in its `Seal` message. Cleared when the
    /// peer hands the bird over or reports that it has ended.
    pub(crate) listed: [Option<Instance>; NESTS],
    /// The final states of other instances, which haven't been merged into an instance yet.
    pub(crate) leftovers: Vec<Snapshot>,
    /// The instances that this nest has taken over from other nests.
    pub(crate) accepted: Lives,
    /// The last instance that ended here because another instance won a conflict.
    pub(crate) lost: Option<Lost>,
    /// The owner to which this nest reports its instance. `None` if all nests can run the same
    /// birds.
    pub(crate) listed_to: Option<u8>,
}

impl Here {
    /// Whether an instance runs here, or has stopped and waits to be handed over.
    pub(crate) const fn has_instance(&self) -> bool {
        self.bird.is_some() || self.snap.is_some()
    }
}

/// The message by which a nest confirms its view to another member. It lists the registry
/// operations that the sender knows, and the birds that the sender must hand over to the receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Seal {
    /// The sender's view. The message counts only while the receiver is in the same view.
    pub(crate) view: View,
    /// How many views the sender has entered. A `Ready` message echoes this number, so that the
    /// sender can recognise replies from an earlier view.
    pub(crate) entered: u8,
    /// Whether the sender asks for a `Seal` message in return.
    pub(crate) wanted: bool,
    /// The registry operations that the sender knows. Cleared once the receiver knows them all.
    pub(crate) known: Ops,
    /// The nests that the sender can't reach, and that may not have stopped their birds yet.
    pub(crate) missing: Set,
    /// For each name that the receiver owns: the instance that the sender still has.
    pub(crate) listing: [Option<Instance>; NAMES],
}

/// The last `Seal` message received from another nest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Kept {
    pub(crate) seal: Seal,
    /// Whether this nest has answered with a `Ready` message.
    pub(crate) readied: bool,
    /// A copy of `seal.known` that is never cleared. Used only by `late_ops.rs`.
    pub(crate) knew: Ops,
}

/// A report that an instance has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Ended {
    pub(crate) name: u8,
    pub(crate) life: Instance,
    /// The registry operations that the receiver must have before it applies this report.
    pub(crate) after: Ops,
    /// The instance's final state, for the bird that won the conflict to merge.
    pub(crate) left: Option<Snapshot>,
}

/// The result of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Outcome {
    Started,
    AlreadyExists,
    Stopped,
    NoSuchBird,
    NoEligibleNest,
    HatchFailed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Answer {
    pub(crate) outcome: Outcome,
    /// The registry operation that the request caused.
    pub(crate) op: Option<u8>,
    /// Whether the sender answers on behalf of another nest, which had permission to execute the
    /// request.
    pub(crate) delegated: bool,
}

/// The progress of a request on the owner of the bird's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Stage {
    /// The owner hasn't executed the request yet.
    New,
    /// The owner waits for the bird to hatch. The fields are the registry operation that wrote the
    /// bird's record, and the bird.
    Hatching(u8, Birth),
    /// A stop request waits until no instance of its bird runs. The field is the operation that
    /// removed the bird's record. It is `None` for a retried request that found no record.
    Ending(Option<u8>),
    /// A stop request has marked this bird's record as stopping, and waits for the record's
    /// removal.
    Stopping(Birth),
    /// The request is done, but a second nest must store its registry operation before the answer
    /// is sent.
    Holding(u8, Outcome),
}

/// Whether the owner needs the requesting nest's permission to execute a request. The permission
/// ensures that a retried request is executed only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Claim {
    /// No permission is needed, because no other copy of the request exists.
    Unneeded,
    /// The owner must send a `Claim` message to the requesting nest before it executes the request.
    Due,
    /// The owner has sent a `Claim` message, and waits for the answer.
    Made,
}

/// The state of a request on the nest that executes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Served {
    /// How often the request was forwarded.
    pub(crate) hops: u8,
    /// Whether an earlier copy of the request was sent.
    pub(crate) again: bool,
    pub(crate) claim: Claim,
    pub(crate) stage: Stage,
    /// Whether another nest delegated the request to this nest, after obtaining the requester's
    /// permission to execute it.
    pub(crate) delegated: bool,
}

/// A member's confirmation that a joining nest is in the member's view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct JoinConfirmation {
    /// The nests that the confirming member sees as up.
    pub(crate) ups: Set,
    /// The registry operations that the member knew when it confirmed the join.
    pub(crate) known: Ops,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Nest {
    pub(crate) dead: bool,
    /// Each nest's membership state, as far as this nest knows it. Includes this nest's own state.
    pub(crate) cards: [Card; NESTS],
    /// The nests that this nest knows and sees as alive.
    pub(crate) alive: Set,
    /// The current view, which determines the ring.
    pub(crate) view: View,
    /// While this nest joins: each member's confirmation that this nest is in the member's view.
    pub(crate) held: [Option<JoinConfirmation>; NESTS],
    /// Newly owned names, one bit each. This nest may not start or stop their birds yet, because
    /// the previous owner may still run them.
    pub(crate) gained: u8,
    /// This nest's earlier views, kept until all members confirm the current one. A name counts as
    /// newly owned (see `gained`) if any of these views would give it another owner. A view change
    /// adds an entry only if the old or the new view is mixed: its nests differ in which birds they
    /// can run.
    pub(crate) since: Vec<View>,
    /// New members whose `Seal` messages this nest still waits for.
    pub(crate) newcomers: Set,
    /// How many views this nest has entered.
    pub(crate) entered: u8,
    /// The last `Seal` message from each other nest.
    pub(crate) seals: [Option<Kept>; NESTS],
    /// For each peer: the view in which the peer last sent a `Ready` message, to say that it can
    /// take over birds.
    pub(crate) ready: [View; NESTS],
    /// The registry operations that this nest knows.
    pub(crate) known: Ops,
    /// Reports of ended instances that this nest can't use yet, because it lacks earlier registry
    /// operations of the sender. Each is stored with its sender.
    pub(crate) early_ends: Vec<(u8, Ended)>,
    pub(crate) names: [Here; NAMES],
    /// The requests that this nest has received and not yet answered.
    pub(crate) served: [Option<Served>; REQUESTS],
    /// For each request: the number that this nest puts in its `Claim` messages. A reply must echo
    /// it. The number grows when this nest passes the request to a new owner, so that replies to
    /// earlier claims are ignored.
    pub(crate) claim_numbers: [u8; REQUESTS],
    /// For each start request that this nest has delegated to another nest: the new bird.
    pub(crate) delegated: [Option<Birth>; REQUESTS],
    /// Cached answers, which are resent if a request is retried.
    pub(crate) answered: [Option<Answer>; REQUESTS],
    /// Whether this nest has stopped its birds because it has no quorum.
    pub(crate) stopped: bool,
    /// Unreachable nests that may not have stopped their birds yet.
    pub(crate) missing: Set,
    /// Names that the nests in `missing` owned, one bit each. This nest may not start or stop their
    /// birds yet.
    pub(crate) awaited: u8,
    /// A member's confirmation of the view counts only if the member had these registry operations.
    /// Ignored if all nests can run the same birds.
    pub(crate) must_know: Ops,
    /// For each nest in `missing`: the last view that contained it.
    pub(crate) last_seen: [View; NESTS],
    /// The version of the profiles, as far as this nest knows it.
    pub(crate) profiles: u8,
}

impl Nest {
    /// Whether this nest may have become the owner of more names since all members last confirmed
    /// its view.
    pub(crate) const fn has_gains(&self) -> bool {
        self.gained != 0 || !self.since.is_empty()
    }

    /// This nest's own membership state.
    pub(crate) const fn card(&self, me: Id) -> Card {
        self.cards[me]
    }
}

/// A nest's data and its hash, which is computed when it is first needed. States in which the nest
/// is the same share one copy.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shared {
    nest: Nest,
    hash: OnceCell<u64>,
}

impl Shared {
    /// Returns the nest's data, so that the caller can change it. Clears the hash, which the change
    /// makes invalid.
    pub(crate) fn change(&mut self) -> &mut Nest {
        self.hash.take();
        &mut self.nest
    }
}

impl From<Nest> for Shared {
    fn from(nest: Nest) -> Self {
        Self { nest, hash: OnceCell::new() }
    }
}

impl Deref for Shared {
    type Target = Nest;

    fn deref(&self) -> &Nest {
        &self.nest
    }
}

impl Hash for Shared {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_u64(*self.hash.get_or_init(|| Mix::of(&self.nest)));
    }
}

/// A message between two nests.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "each message is described where it is handled")]
pub(crate) enum Frame {
    Seal(Seal),
    Ready { view: View, entered: u8 },
    Depart { name: u8, life: Instance, carried: Carried },
    Hatched { name: u8, life: Instance },
    Refused { name: u8, life: Instance },
    Gone { name: u8, life: Instance },
    Ended(Ended),
    Request { request: u8, hops: u8, again: bool, ops: Ops },
    Delegated { request: u8, birth: Birth, claimed: bool },
    Response { request: u8, answer: Answer, ops: Ops },
    Claim { request: u8, number: u8, ops: Ops },
    Claimed { request: u8, number: u8, granted: bool },
}

/// The state of a request on the requesting nest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Ask {
    pub(crate) asked: bool,
    /// The nest to which the request was sent.
    pub(crate) to: Option<u8>,
    /// Whether the request was sent before.
    pub(crate) again: bool,
    /// Whether the request was resent because no answer had arrived. If so, a receiver needs the
    /// requesting nest's permission to execute it.
    pub(crate) repeated: bool,
    /// The nest that has permission to execute the request. Answers from other nests are ignored.
    pub(crate) decider: Option<u8>,
    /// How often a nest was permitted to execute the request, capped at 2.
    pub(crate) grants: u8,
    /// A buffered answer, as `(sender, result, operation)`. It waits until this nest has received
    /// that registry operation.
    pub(crate) pending: Option<(u8, Outcome, u8)>,
    /// The request's result, with the registry operation that the request caused.
    pub(crate) answer: Option<(Outcome, Option<u8>)>,
}

/// Whether the network is partitioned. A run has at most one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Cut {
    /// There has been no partition yet.
    #[default]
    Not,
    /// The network is partitioned.
    Now,
    /// The two sides of the network are connected again.
    Healed,
}

/// How often each kind of event may still happen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Budget {
    /// How many nests may still join.
    pub joins: u8,
    /// How many nests may still leave.
    pub leaves: u8,
    /// How many nests may still crash.
    pub crashes: u8,
    /// How many links may still break.
    pub breaks: u8,
    /// How many times a nest may still declare a running nest dead.
    pub misjudged: u8,
    /// How many birds may still end by themselves.
    pub ends: u8,
    /// How many times a request may still be sent again although nothing was lost.
    pub repeats: u8,
    /// How many more times birds' states may be updated.
    pub told: u8,
    /// How many times a profile may still change.
    pub profile_changes: u8,
}

/// A state of the whole flock, including messages in transit.
#[derive(Clone, Debug, Hash)]
pub(crate) struct World {
    pub(crate) nests: [Rc<Shared>; NESTS],
    /// All registry operations that were ever issued. Each nest knows some of them.
    pub(crate) register: Rc<Register>,
    /// Messages in transit, each with its sender and receiver. Messages from one nest to another
    /// are in the order in which they were sent.
    pub(crate) frames: Vec<(u8, u8, Frame)>,
    /// For each nest: the nests to which it has no link.
    pub(crate) broken: [Set; NESTS],
    /// Whether a nest has finished joining without knowing any of the existing members. If so,
    /// there are two flocks until they meet.
    pub(crate) apart: bool,
    pub(crate) cut: Cut,
    /// The current version of the profiles. Each nest learns of a new version in a separate
    /// step.
    pub(crate) profiles: u8,
    /// The last fencing token that was used on each side of the network partition.
    pub(crate) fences: [u8; 2],
    pub(crate) asks: [Ask; REQUESTS],
    pub(crate) budget: Budget,
    /// For each nest: the peers that were ready to take over its birds at some point during its
    /// current view.
    pub(crate) were_ready: [Set; NESTS],
    /// The state updates that birds may lose, because of a crash or because the bird was stopped.
    /// One bit each.
    pub(crate) excused: u8,
    /// Registry operations that are allowed to be lost. Their author left the flock while it saw no
    /// other nest, so it couldn't pass them on.
    pub(crate) abandoned: Ops,
    /// For each state update: the bird that received it.
    pub(crate) told: [Birth; 4],
}
