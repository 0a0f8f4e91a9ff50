//! The rules of the protocol. Each can be switched off, to show that an invariant fails without it.

/// Declares the rules, each with its name and description.
macro_rules! rules {
    ($($(#[doc = $what:literal])+ $rule:ident,)+) => {
        /// A rule of the protocol. [`Rules::without`] switches one off.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Rule {
            $($(#[doc = $what])+ $rule,)+
        }

        impl Rule {
            /// All rules.
            pub const ALL: &[Self] = &[$(Self::$rule,)+];

            /// The rule's name.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$rule => stringify!($rule),)+ }
            }

            /// The rule's description.
            pub const fn what(self) -> &'static str {
                match self { $(Self::$rule => concat!($($what,)+),)+ }
            }
        }
    };
}

rules! {
    // Rule 1: when nests send `Seal` messages. A `Seal` message confirms the sender's view. It
    // lists the registry operations that the sender knows, and the birds that the sender must hand
    // over to the receiver.
    /// When a nest enters a new view, it sends a `Seal` message to every other member.
    SealViews,
    /// When a link opens, a nest resends its `Seal` message, which may have been lost.
    SealLinks,
    /// A `Seal` message for a view that the receiver hasn't entered yet is kept until the receiver
    /// enters that view. (No tested configuration fails without this rule: see this crate's
    /// `README.md`.)
    KeepSeals,
    /// When a nest sends a peer a `Seal` message, it also asks for the peer's `Seal` message if it
    /// has none for the current view.
    AskForSeals,
    /// A `Seal` message lists not only running birds, but also birds that have stopped and wait to
    /// be handed over.
    ListSnaps,

    // Rule 2: when a nest is settled, which means that it may start and stop the birds that it
    // owns.
    /// A `Seal` message is valid only in the view for which it was sent.
    SealsNameViews,
    /// A `Seal` message expires when the receiver's view changes. If the same view recurs, the
    /// receiver needs a new message.
    SealsOnce,
    /// A `Seal` message doesn't count until the receiver has caught up with all registry operations
    /// that the sender had.
    CoverSeals,
    /// While a new member's `Seal` message is outstanding, a nest doesn't start or stop any bird.
    /// This applies even to names that the nest already owned.
    NewcomersSeal,
    /// A nest hatches birds, or takes them over, only after all members have confirmed its view
    /// with a `Seal` message.
    DecideSettled,
    /// A nest executes requests to start or stop a bird only after all members have confirmed its
    /// view with a `Seal` message.
    ServeSettled,

    // Rule 3: after a view change, the new owner of a name waits for the instances that other nests
    // list in their `Seal` messages.
    /// If a `Seal` message lists a bird, the new owner starts or stops this bird only after the
    /// sender has handed it over or reported that it has ended.
    AwaitListed,
    /// If peers report several birds of one name, the new owner waits until each was handed over or
    /// has ended. It doesn't wait only for the winner of the conflict. (No tested configuration
    /// fails without this rule: see this crate's `README.md`.)
    AwaitEveryBirth,
    /// If several peers report the same bird, the new owner waits for all of them, not only for the
    /// first hand-over.
    AwaitEveryListing,
    /// A nest that refuses a hand-over remembers that the sender still has the bird. If the
    /// refusing nest later becomes the owner, it waits for a new hand-over instead of hatching the
    /// bird.
    RefusalsEndNoWait,
    /// A nest that ends an instance of a bird reports this to the nest that owns the bird's name.
    TellEnds,
    /// A nest that drops a moving bird's state sends an `Ended` message to the name's current
    /// owner. The owner may have changed since the bird was handed over.
    TellEndedSnaps,
    /// An `Ended` message is applied only once the receiver has all registry operations that the
    /// sender issued before the message.
    EndsInOrder,
    /// A nest may have stored a peer's `Seal` message for a later view. An `Ended` message from
    /// that peer removes the ended instance from the stored message too.
    EndsReachSeals,

    // Rule 4: how a bird is handed over to its new owner.
    /// The old owner runs the bird until it receives the new owner's `Ready` message.
    AwaitReady,
    /// The old owner ignores a `Ready` message that answers a `Seal` message from an earlier view.
    FreshReady,
    /// A nest hands a bird over only after the new owner has sent a `Ready` message for the same
    /// view.
    DepartToSealed,
    /// If a peer refuses a hand-over, its last `Seal` and `Ready` messages become invalid. The
    /// refusal shows that the peer's view or registry differs.
    RefusalsUnseal,
    /// The old owner keeps a moving bird's state until the new owner has acknowledged the
    /// hand-over.
    KeepSnaps,
    /// When a link opens, hand-overs without an answer are repeated.
    RepeatDeparts,
    /// If the receiver of a hand-over disappears without answering, the bird may be handed over to
    /// another nest.
    FreeSnaps,
    /// While a hand-over to a running nest is unanswered, the sender may not hatch the bird itself.
    /// (No tested configuration fails without this rule: see this crate's `README.md`.)
    SentSnapsWait,
    /// A nest may have to refuse a bird whose sender is gone. It then keeps the bird's state, and
    /// passes the bird on to the owner. (No tested configuration fails without this rule: see
    /// this crate's `README.md`.)
    KeepOrphans,
    /// A nest that refuses a hand-over answers the sender even if the sender isn't in its view,
    /// because the sender may be alive and waiting.
    RefuseAll,
    /// A nest remembers which birds it took over, and gives the same answer to a repeated
    /// hand-over. (No tested configuration fails without this rule: see
    /// this crate's `README.md`.)
    RememberAccepted,
    /// Instances are identified by nest and fencing token, because two nests may have used the same
    /// token.
    LivesByNest,

    // Rule 5: when a nest may finish joining or leaving.
    /// A joining nest becomes a full member only after every known member has added it to its view.
    JoinerHeld,
    /// A joining nest also needs the confirmation of members that it knows only from other nests'
    /// member lists.
    JoinerHeldByAll,
    /// A joining nest becomes a full member only once it knows all registry operations that the
    /// members know. (No tested configuration fails without this rule: see
    /// this crate's `README.md`.)
    JoinerKnows,
    /// A leaving nest stays until it has nothing left to hand over or to answer.
    LeaverIdle,
    /// A leaving nest stays until every other nest has confirmed the same view. (No tested
    /// configuration fails without this rule: see this crate's `README.md`.)
    LeaverAgreed,
    /// A leaving nest stays until every other nest knows all registry operations that the leaving
    /// nest knows.
    LeaverCovered,

    // Rules for users' requests to start or stop birds.
    /// A request is answered only after two nests have stored the registry operation that it
    /// caused.
    TwoHolders,
    /// An answer carries the request's registry operation and all earlier operations of the sender.
    /// (No tested configuration fails without this rule: see this crate's `README.md`.)
    WholePrefix,
    /// A start request stores its idempotency key in the bird's registry record, so that a retry is
    /// recognised.
    KeepTokens,
    /// If a request was sent several times, only one copy is executed. The requesting nest chooses
    /// which, by granting a `Claim` message.
    ClaimCopies,
    /// A nest sends a `Claim` message before it resends a cached answer. Another nest may have
    /// owned the name in the meantime and claimed the request. Without a new claim, the requesting
    /// nest would then ignore the answer.
    ClaimAnswers,
    /// A nest remembers its answers, and doesn't execute an answered request again.
    RememberAnswers,
    /// If a `Seal` message lists a bird, the receiver waits for the bird's start operation before
    /// it executes requests for that name. (No tested configuration fails without this rule: see
    /// this crate's `README.md`.)
    KnowListed,
    /// A stop request is answered only after the instance has ended.
    StopAfterEnd,

    // Rules that apply after a partition.
    /// A bird ends if its record has lost a conflict.
    LosersEnd,
    /// If a bird ended by itself on one side of a partition but still runs on the other side, it
    /// continues to run.
    LivesOutlive,
    /// When an instance loses a conflict and ends, its nest reports this to the owner. The nest
    /// repeats the report whenever a link opens or nests meet again, because the first report may
    /// have gone to the wrong nest.
    RepeatLost,

    // Rules for the states of birds, which must survive a move or a conflict.
    /// A bird that moves takes its state along.
    CarryStates,
    /// When a bird loses a conflict, its state is passed to the winner.
    LeaveStates,
    /// A `Seal` message supersedes the sender's buffered `Ended` messages, except those that carry
    /// a bird's state.
    SealsKeepStates,
    /// The final state of any other instance of a bird is merged into the running instance.
    MergeStates,
    /// A state that was already merged isn't merged again.
    MergeOnce,

    // Rules of the policy `Majority`, under which only a majority of nests runs birds.
    /// A nest without a quorum stops its birds after a while.
    MinorityStops,
    /// A nest without a quorum hatches no birds and executes no requests.
    MinorityIdle,
    /// A nest takes over the birds of unreachable nests only after those nests have had enough time
    /// to stop them.
    MajorityWaits,
    /// A nest that stopped its birds for lack of a quorum can't know whether it was declared dead.
    /// So it restarts them only after all members have confirmed its view again.
    SettleAnew,
    /// A `Seal` message lists the unreachable nests that may still run birds, so that the receiver
    /// waits for them too. A new member might otherwise never hear of these nests.
    TellMissing,
    /// While a nest waits for an unreachable nest, it also waits with each name that it gains from
    /// a third nest. Only that third nest may have known that the unreachable one still has the
    /// bird.
    AwaitInheritedNames,

    // Rules of placement. A view is *mixed* if its nests differ in which birds they can run.
    /// A bird belongs to the first nest on the ring that can run it. If the bird has conflicting
    /// records, the placement constraints of the winning record apply.
    EligibleOwners,
    /// An owner that doesn't meet a bird's placement constraints doesn't hatch the bird.
    HatchOnlyEligible,
    /// A `Seal` message confirms a view only if both nests know the same profiles.
    SealsNameProfiles,
    /// A profile has a version number. So if a profile changes from A to B and back, delayed
    /// `Seal` messages from the first A are ignored.
    VersionProfiles,
    /// A nest may act on a newly owned name only after all members have confirmed its view. If
    /// nests differ in which birds they can run, the ring alone doesn't tell which names are newly
    /// owned. So the nest computes each name's owner from its current record, in every view since
    /// the last confirmed one. If any of these owners is another nest, the name is newly owned.
    GainInMixed,
    /// `GainInMixed` also applies right after a mixed view, even if all nests in the new view can
    /// run the same birds.
    GainAfterMixed,
    /// A nest remembers the instances that peers report, even if another nest owns the name. A
    /// later record may make this nest the owner. Applies if nests differ in which birds they can
    /// run.
    KeepListings,
    /// When an instance ends, its nest also tells the name's former owner, which may still be
    /// waiting for the instance.
    TellFormerOwners,
    /// If a name's owner changes without a view change, each nest reports its instance to the new
    /// owner in a new `Seal` message.
    ResealNewOwners,
    /// If a name's owner changes without a view change, each nest with an instance of the bird
    /// tells the former owner. It sends a new `Seal` message that no longer lists the instance.
    ResealFormerOwners,
    /// If a name's owner changes without a view change, the former owner refuses its queued
    /// hand-overs. (No tested configuration fails without this rule: see
    /// this crate's `README.md`.)
    FormerOwnersRefuse,
    /// A nest keeps the bird's state from an `Ended` message, even if another nest owns the name. A
    /// later record may make this nest the owner. Applies if nests differ in which birds they can
    /// run.
    KeepEarlyStates,
    /// The state of an instance that lost a conflict is passed to each new owner of the name.
    LostStatesFollowOwners,
    /// Under the policy `Majority`, a nest waits before it takes over a bird from an unreachable
    /// nest. This includes birds that were placed there by their constraints rather than by the
    /// hash ring.
    AwaitMissingRunners,
    /// When a nest receives a registry operation from a non-member, all members must confirm its
    /// view again. A confirmation counts only if its sender already has that operation. Applies
    /// under the policy `Majority`, if nests differ in which birds they can run.
    ResealAfterLateOps,
    /// After a new member has appeared, a confirmation of the view counts only if its sender had
    /// the new member's registry operations. Applies under the policy `Majority`, if nests differ
    /// in which birds they can run.
    ResealAfterNewcomers,

    // Rules for *unplaced* birds, which no nest in the ring can run.
    /// If no nest can run a bird, the name's first nest on the hash ring stores the bird's state.
    KeepUnplaced,
    /// When a nest stores the state of a bird that no nest can run, it assigns a new fencing token.
    /// With the old token, the next hand-over would be mistaken for a duplicate.
    RefenceUnplaced,
    /// A bird that no nest can run may have unmerged states from other instances. These states are
    /// stored and handed over together with the bird's main state.
    UnplacedKeepLeftovers,

    // Rules for stopping a bird in two steps: the owner marks the record as stopping, and removes
    // it once the instance has ended.
    /// A bird is stopped in two steps if its owner isn't the name's first nest on the hash ring.
    RunnersMark,
    /// A bird is stopped in two steps while another member may still take itself for the name's
    /// first nest on the hash ring.
    NewRingOwnersMark,
    /// A bird is stopped in two steps if it is moving.
    MarkMovingBirds,
    /// A record that is marked as stopping loses every conflict with an unmarked record.
    MarksLose,
    /// Requests for a name wait while its record is marked as stopping. (No tested configuration
    /// fails without this rule: see this crate's `README.md`.)
    MarksDelayRequests,
    /// After a bird's record is removed, requests for its name wait until all instances of the bird
    /// have ended. Applies if nests differ in which birds they can run.
    EndsDelayRequests,
    /// `EndsDelayRequests` applies even while all nests can run the same birds, because the nests
    /// in the next view may differ.
    EndsDelayUniformRequests,

    // Rules for delegated requests. The hash ring assigns a name to its *ring owner*. If that nest
    // can't run the bird, another nest does: the *runner*.
    /// If a nest writes a new bird's record but can't run the bird, it delegates the request to the
    /// runner. The runner answers the request.
    DelegateStarts,
    /// The receiver of a delegated start request keeps it until the bird's record arrives.
    AwaitDelegatedRecords,
    /// If the requester permits nest A to execute a request and A delegates it to B, the requester
    /// accepts B's answer.
    RunnersAnswer,
    /// The requester accepts a delegated answer only if it has granted exactly one `Claim` message
    /// for the request.
    RunnersAnswerFirstClaim,
    /// A request may be forwarded back to the requester. The requester may have been the owner all
    /// along, without knowing that when it sent the request. Applies if nests differ in which birds
    /// they can run.
    ForwardToRequesters,
    /// Even the first copy of a request is executed only with the requester's permission. Its
    /// receiver could lose the name and regain it without a `Seal` message, while another nest
    /// executes a retry. Applies if nests differ in which birds they can run.
    ClaimInMixed,
    /// Once a nest stops owning a name, it ignores replies to its earlier `Claim` messages.
    FreshGrants,
    /// The requester permits only the name's current owner to execute a request. Applies if nests
    /// differ in which birds they can run.
    GrantOnlyOwners,
    /// A nest remembers the start requests that it has delegated, and doesn't execute them again.
    RememberDelegations,
}

impl Rule {
    /// The rule with this name, ignoring case.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|rule| rule.name().eq_ignore_ascii_case(name))
    }
}

/// A set of rules that are followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules(u128);

impl Rules {
    /// All rules.
    pub const fn all() -> Self {
        Self(u128::MAX)
    }

    /// All these rules except one.
    #[must_use]
    pub const fn without(self, rule: Rule) -> Self {
        Self(self.0 & !(1 << rule as u8))
    }

    /// Whether this rule is in the set.
    pub const fn has(self, rule: Rule) -> bool {
        self.0 >> rule as u8 & 1 == 1
    }
}
