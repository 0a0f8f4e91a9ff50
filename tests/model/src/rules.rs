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
    /// enters that view.
    KeepSeals,
    /// A `Seal` message asks for one in return if the sender has none from the receiver for the
    /// current view.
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
    /// A `Seal` message confirms a view only once the receiver has all registry operations that the
    /// sender had.
    CoverSeals,
    /// A nest starts and stops no birds until every new member has sent it a `Seal` message. This
    /// applies even to names that the nest already owned.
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
    /// sender has handed it over or reported its end.
    AwaitListed,
    /// If `Seal` messages list several birds of the same name, the new owner waits until each has
    /// been handed over or has ended, not only the one that wins the conflict.
    AwaitEveryBirth,
    /// If several nests list a bird in their `Seal` messages, the new owner waits for all these
    /// nests, not only for the first one that hands the bird over.
    AwaitEveryListing,
    /// A nest that refuses a hand-over remembers that the sender has the bird. If the nest becomes
    /// the owner later, it waits for another hand-over instead of hatching the bird.
    RefusalsEndNoWait,
    /// A nest that ends an instance of a bird reports this to the nest that owns the bird's name.
    TellEnds,
    /// A nest that drops a moving bird's state sends an `Ended` message to the name's current
    /// owner. The owner may have changed since the bird was handed over.
    TellEndedSnaps,
    /// An `Ended` message is applied only once the receiver has all registry operations that the
    /// sender issued before the message.
    EndsInOrder,
    /// An `Ended` message also removes the instance from the sender's `Seal` message, which the
    /// receiver may have stored for a later view.
    EndsReachSeals,

    // Rule 4: how a bird is handed over to its new owner.
    /// The old owner runs the bird until it receives the new owner's `Ready` message.
    AwaitReady,
    /// A `Ready` message permits a hand-over only if it answers a `Seal` message that was sent
    /// since the old owner's last view change.
    FreshReady,
    /// A nest hands a bird over only to an owner that has confirmed the nest's current view.
    DepartToSealed,
    /// Refusing a hand-over invalidates a nest's last `Seal` message, because the nest's view has
    /// changed since. (No tested configuration fails without this rule: see
    /// `docs/internals/model-checker.md`.)
    RefusalsUnseal,
    /// The old owner keeps a moving bird's state until the new owner has acknowledged the
    /// hand-over.
    KeepSnaps,
    /// When a link opens, hand-overs without an answer are repeated.
    RepeatDeparts,
    /// If a bird was handed over to a nest that is gone and hasn't answered, the bird may be handed
    /// over to another nest.
    FreeSnaps,
    /// A nest that has sent a bird to a running nest doesn't hatch the bird itself before the
    /// receiver has answered. (No tested configuration fails without this rule: see
    /// `docs/internals/model-checker.md`.)
    SentSnapsWait,
    /// If a nest can't take over a bird and the sender is gone, the nest keeps the bird's state and
    /// hands the bird on. (No tested configuration fails without this rule: see
    /// `docs/internals/model-checker.md`.)
    KeepOrphans,
    /// A nest that refuses a hand-over answers the sender even if the sender isn't in its view,
    /// because the sender may be alive and waiting.
    RefuseAll,
    /// A nest remembers which birds it took over, and gives the same answer to a repeated
    /// hand-over. (No tested configuration fails without this rule: see
    /// `docs/internals/model-checker.md`.)
    RememberAccepted,
    /// Instances are identified by nest and fencing token, because two nests may have used the same
    /// token.
    LivesByNest,

    // Rule 5: when a nest may finish joining or leaving.
    /// A joining nest becomes a full member only once it is in the view of every member that it
    /// knows.
    JoinerHeld,
    /// A joining nest also needs the confirmation of members that it knows only from other nests'
    /// member lists.
    JoinerHeldByAll,
    /// A joining nest becomes a full member only once it knows all registry operations that the
    /// members know. (No tested configuration fails without this rule: see
    /// `docs/internals/model-checker.md`.)
    JoinerKnows,
    /// A leaving nest stays until it has nothing left to hand over or to answer.
    LeaverIdle,
    /// A leaving nest stays until every other nest has confirmed the leaving nest's own view. (No
    /// tested configuration fails without this rule: see `docs/internals/model-checker.md`.)
    LeaverAgreed,
    /// A leaving nest stays until every other nest knows all registry operations that the leaving
    /// nest knows.
    LeaverCovered,

    // Rules for users' requests to start or stop birds.
    /// A request is answered only after two nests have stored the registry operation that it
    /// caused.
    TwoHolders,
    /// The answer to a request contains all registry operations of the sender up to the one that
    /// the request caused. (No tested configuration fails without this rule: see
    /// `docs/internals/model-checker.md`.)
    WholePrefix,
    /// A bird's registry record keeps the idempotency key of the request that started the bird, so
    /// that a repeated start is recognised.
    KeepTokens,
    /// If a request was sent several times, only one copy is executed. The requesting nest chooses
    /// which, by granting a `Claim` message.
    ClaimCopies,
    /// Before a nest resends a cached answer, it sends a `Claim` message, so that the requesting
    /// nest accepts the answer. Another nest may have owned the name in between, and may have
    /// decided the request differently.
    ClaimAnswers,
    /// A nest remembers its answers, and doesn't execute an answered request again.
    RememberAnswers,
    /// If a `Seal` message lists a bird, the receiver waits for the bird's start operation before
    /// it executes requests for that name.
    KnowListed,
    /// A stop is answered only after the instance has ended.
    StopAfterEnd,

    // Rules that apply after a partition.
    /// A bird ends if its record has lost a conflict.
    LosersEnd,
    /// If a bird ended by itself on one side of a partition but still runs on the other side, it
    /// continues to run.
    LivesOutlive,
    /// When a link opens or nests meet again, a nest repeats its reports of instances that lost a
    /// conflict and ended. The first report may have gone to a nest that wasn't the owner.
    RepeatLost,

    // Rules for the states of birds, which must survive a move or a conflict.
    /// A bird that moves takes its state along.
    CarryStates,
    /// A bird that loses a conflict leaves its state to the winner.
    LeaveStates,
    /// A `Seal` message supersedes the sender's buffered `Ended` messages, except those that carry
    /// a bird's state.
    SealsKeepStates,
    /// If another instance of a bird has left its state, this state is merged into the running
    /// instance.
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
    /// A nest that stopped its birds for lack of a quorum starts none until all members have
    /// confirmed its view again. Another nest may have declared it dead without its knowledge.
    SettleAnew,
    /// A `Seal` message lists the unreachable nests that may still run birds. The receiver then
    /// also waits for them to stop their birds. A new member might otherwise not know these nests.
    TellMissing,

    // Rules of placement. A view is *mixed* if the nests in its ring can't all run the same birds.
    /// A bird belongs to the first nest that is eligible according to its winning record.
    EligibleOwners,
    /// An owner that isn't eligible doesn't hatch the bird.
    HatchOnlyEligible,
    /// A `Seal` message confirms a view only if both nests follow the same placement rule.
    SealsNameRules,
    /// A view that returns to an earlier placement rule differs from the earlier view, so delayed
    /// `Seal` messages don't confirm it.
    VersionRules,
    /// A nest that enters a mixed view needs the confirmation of all members for each name that, by
    /// its current record, the nest didn't own in one of the views since it was last settled.
    GainInMixed,
    /// The same holds for a nest that enters a uniform view from a mixed one.
    GainAfterMixed,
    /// In a mixed view, a nest records a listed instance even if it doesn't own the name. The
    /// record that makes it the owner may arrive later.
    KeepListings,
    /// The end of an instance is also reported to the nest to which the instance was listed.
    TellFormerOwners,
    /// If the owner of a name changes within a view, a nest with an instance lists it to the new
    /// owner in a new `Seal` message.
    ResealNewOwners,
    /// If the owner of a name changes within a view, a nest with an instance sends the former owner
    /// a `Seal` message without that instance.
    ResealFormerOwners,
    /// A nest that loses a name within a view refuses the hand-overs that it has queued.
    /// (No tested configuration fails without this rule: see `docs/internals/model-checker.md`.)
    FormerOwnersRefuse,
    /// In a mixed view, a nest keeps the state in an `Ended` message even if it doesn't own the
    /// name. The record that makes it the owner may arrive later.
    KeepEarlyStates,
    /// The state of an instance that lost a conflict is passed to each new owner of the name.
    LostStatesFollowOwners,
    /// Under the policy `Majority`, a nest also waits for an unreachable nest that owned a bird
    /// without being its ring owner.
    AwaitMissingRunners,
    /// Under the policy `Majority`, an operation of a nest outside the view makes a nest in a mixed
    /// view wait for `Seal` messages whose senders knew that operation.
    ResealAfterLateOps,
    /// Under the policy `Majority`, a nest that has received a new member's operations needs `Seal`
    /// messages whose senders knew them, before it is settled in a mixed view.
    ResealAfterNewcomers,

    // Rules for *unplaced* birds, which no nest in the ring can run.
    /// The ring owner keeps the state of an unplaced bird.
    KeepUnplaced,
    /// The kept state gets a new fencing token, so that a later hand-over isn't taken for a
    /// duplicate.
    RefenceUnplaced,
    /// States that wait to be merged into an unplaced bird are kept and handed over with its state.
    UnplacedKeepLeftovers,

    // Rules for stops in two steps: the owner marks the record, and removes it after the end.
    /// A stop takes two steps if the bird's owner isn't the ring owner.
    RunnersMark,
    /// A stop takes two steps if the bird is moving.
    MarkMovingBirds,
    /// A marked record loses every conflict with an unmarked one.
    MarksLose,
    /// No request for a name is executed while its record is marked.
    /// (No tested configuration fails without this rule: see `docs/internals/model-checker.md`.)
    MarksDelayRequests,
    /// In a mixed view, no request for a name is executed while an instance without a record is
    /// left.
    EndsDelayRequests,
    /// Requests also wait for such an instance if the view isn't mixed, because the next view may
    /// be.
    EndsDelayUniformRequests,

    // Rules for requests whose bird runs on another nest than the ring owner, its *runner*.
    /// The ring owner passes an executed start to the runner, which answers it.
    DelegateStarts,
    /// A runner keeps a delegated start until the bird's record arrives.
    AwaitDelegatedRecords,
    /// The requesting nest accepts a runner's answer although the ring owner claimed the request.
    RunnersAnswer,
    /// The requesting nest ignores such an answer if it has granted another claim since.
    RunnersAnswerFirstClaim,
    /// In a mixed view, a request is also forwarded to the requesting nest, which may not have
    /// known that it owns the name.
    ForwardToRequesters,
    /// A view change doesn't resend a request whose only copy was sent in a mixed view. That copy
    /// needs no claim, and the name may leave its receiver and return without a `Seal` message.
    PinFirstCopies,
    /// A nest ignores the answer to a claim that it made before it lost the name.
    FreshGrants,
    /// In a mixed view, the requesting nest grants a claim only to the name's current owner.
    GrantOnlyOwners,
    /// The ring owner remembers the starts that it has delegated, and doesn't execute them again.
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
