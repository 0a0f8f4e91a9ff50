//! Planted bugs: deliberately wrong rules that the simulator must detect.
//!
//! A simulator that never fails proves nothing. Each planted bug disables one rule of this crate
//! and names the invariant that must then fail. The code asks [`planted`] whether a bug is on.
//! Without the feature `planted-bugs`, `planted` is a constant `false`, and the compiler removes
//! the wrong branches.

#![cfg_attr(
    not(feature = "planted-bugs"),
    allow(unreachable_pub, dead_code, reason = "used only with the feature")
)]

/// Defines [`Bug`] from a list. Each entry has a name for the command line and the invariant that
/// the bug breaks.
macro_rules! bugs {
    ($($(#[doc = $what:literal])+ $bug:ident $name:literal $invariant:literal,)+ ;
        $($(#[doc = $wrong:literal])+ $other:ident $called:literal $condition:literal,)+) => {
        /// A deliberately wrong rule that can be switched on with `plant`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Bug {
            $($(#[doc = $what])+ $bug,)+
            $($(#[doc = $wrong])+ $other,)+
        }

        impl Bug {
            /// Bugs that random simulations detect.
            pub const ALL: &[Self] = &[$(Self::$bug,)+];

            /// Bugs that have their own test in `tests/`. They either need a particular scenario,
            /// or don't break any invariant.
            pub const MEMBERSHIP: &[Self] = &[$(Self::$other,)+];

            /// The bug's name on the command line.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$bug => $name,)+ $(Self::$other => $called,)+ }
            }

            /// The invariant that the bug breaks. For bugs in [`MEMBERSHIP`](Self::MEMBERSHIP), the
            /// condition that its test checks.
            pub const fn invariant(self) -> &'static str {
                match self { $(Self::$bug => $invariant,)+ $(Self::$other => $condition,)+ }
            }
        }
    };
}

bugs! {
    /// Bug: a bird may be placed on a nest that lacks the labels the bird requires.
    IgnoredLabels "ignored-labels" "I20",
    /// Bug: a bird's checkpoint may be stored in the bird's own zone, despite `spread`.
    SharedZones "shared-zones" "I20",
    /// Bug: after a view change, a nest waits for its peers only if its part of the hash ring grew.
    /// This overlooks birds that the nest gains because of its species or labels.
    RingGainsOnly "ring-gains-only" "I1",
    /// Bug: a nest ignores a peer's report of a running bird if the report arrives before the
    /// bird's registry record.
    FilteredListings "filtered-listings" "I15",
    /// Bug: a nest removes a stopped bird's record before the instance has ended.
    OneStepStops "one-step-stops" "I1",
    /// Bug: a new bird starts on one nest while a stopped bird of the same name is still shutting
    /// down on another.
    EarlyRestarts "early-restarts" "I1",
    /// Bug: when an instance ends, only the bird's current owner is notified. A former owner keeps
    /// waiting for the instance to end.
    UntoldFormerOwners "untold-former-owners" "L4",
    /// Bug: a bird's state is dropped if no nest can run the bird.
    DroppedUnplaced "dropped-unplaced" "I15",
    /// Bug: removals of birds by other nests are ignored.
    DroppedRemove "dropped-remove" "I6",
    /// Bug: a nest silently ignores a second record for a name that it already has. The nests'
    /// registries then differ.
    DroppedLoser "dropped-loser" "I4",
    /// Bug: updating a bird's registry record makes it look like a new bird of the same name.
    NewBirth "new-birth" "I6",
    /// Bug: registry operations are applied though earlier ones are missing.
    NoMergeGuard "no-merge-guard" "I4",
    /// Bug: a dead nest is pruned from the version vector too early, before live nests have
    /// rewritten the registry records that the dead nest wrote.
    UnwrittenHorizon "unwritten-horizon" "I4",
    /// Bug: the removal of a bird is lost if another nest rewrites its record at the same time.
    OutdoneRemovals "outdone-removals" "I6",
    /// Bug: during anti-entropy, a nest counts the peer's registry operations as received before
    /// the exchange is complete.
    EarlyVector "early-vector" "I4",
    /// Bug: a nest starts and stops birds as soon as its peers have confirmed the view. It doesn't
    /// wait until its registry has caught up with theirs.
    BlindSettling "blind-settling" "I15",
    /// Bug: a peer confirms some other view (with a `Seal` message), and the nest takes that as a
    /// confirmation of its current view.
    ForeignSeals "foreign-seals" "I1",
    /// Bug: when a peer confirms a view, the receiver assumes that the peer's version vector equals
    /// its own, even if their digests differ.
    BelievedSeals "believed-seals" "I15",
    /// Bug: a nest doesn't wait for new members to report their running birds.
    UnsealedNewcomers "unsealed-newcomers" "I1",
    /// Bug: when a nest lists the birds that it will hand over, it omits those that it has already
    /// stopped for the move.
    UnlistedSnaps "unlisted-snaps" "I15",
    /// Bug: if a list of birds to hand over spans several frames, the receiver reads only the last
    /// frame.
    LostListings "lost-listings" "I15",
    /// Bug: when a broken link opens again, the two nests don't resend their view confirmations
    /// (`Seal` messages).
    UnsealedLinks "unsealed-links" "L4",
    /// Bug: a bird stops on its old nest before the new owner is ready to take it over.
    EarlyDeparts "early-departs" "I15",
    /// Bug: a nest's "ready to take over birds" message stays valid after a view change.
    StaleReady "stale-ready" "I15",
    /// Bug: a bird hatches although another nest has reported that it still runs the bird.
    IgnoredListings "ignored-listings" "I1",
    /// Bug: when a bird ends on a nest that doesn't own its name, the owner isn't notified.
    UntoldEnds "untold-ends" "L3",
    /// Bug: a nest handles the report of a bird's end too early, before the registry operation that
    /// ended the bird has arrived.
    EarlyEnds "early-ends" "I5",
    /// Bug: a nest that hands over a bird forgets the bird before the new owner has confirmed the
    /// hand-over.
    ForgottenSnaps "forgotten-snaps" "I15",
    /// Bug: a nest hands a bird over to its new owner before both nests have the same view. They
    /// may then send the bird back and forth.
    EagerOffers "eager-offers" "I13",
    /// Bug: a hand-over that is received twice is accepted twice.
    OffersTakenTwice "offers-taken-twice" "I15",
    /// Bug: a bird that moves loses its crash history, and so may be restarted too often.
    ForgottenCrashes "forgotten-crashes" "I12",
    /// Bug: a bird that moves may get a lower fencing token than it had.
    LowFences "low-fences" "I11",
    /// Bug: when a duplicate instance ends, the surviving instance doesn't get a greater fencing
    /// token.
    EqualFences "equal-fences" "I11",
    /// Bug: a bird whose record lost a conflict keeps running.
    LivingLosers "living-losers" "L3",
    /// Bug: a finished move still counts towards the limit on concurrent moves.
    LeakingWindow "leaking-window" "I13",
    /// Bug: a joining nest declares itself up before all other nests have it in their views.
    UnheldJoiner "unheld-joiner" "I16",
    /// Bug: the quorum policy is ignored, so birds keep running even if too few nests are up.
    NoQuorum "no-quorum" "I19",
    /// Bug: a nest hatches the birds of an unreachable nest too early, when that nest may still run
    /// them.
    HastyTakeOver "hasty-take-over" "I19",
    /// Bug: a nest that regains quorum takes over birds at once, though they may still run
    /// elsewhere.
    HastyReturn "hasty-return" "I19",
    /// Bug: a bird that moves loses its state.
    ForgottenStates "forgotten-states" "I17",
    /// Bug: a bird loses its state if it has to move again before it has hatched.
    ForgottenUnborn "forgotten-unborn" "I17",
    /// Bug: the same state is merged into a bird twice.
    MergedTwice "merged-twice" "I17",
    /// Bug: if both sides of a partition ran a bird, the state of one instance is dropped.
    LostMerges "lost-merges" "I17",
    /// Bug: of several checkpoints of a bird, the first one is kept instead of the latest.
    OldCopies "old-copies" "I17",
    /// Bug: when a nest dies, the other nests delete the checkpoints of its birds.
    ForgottenCopies "forgotten-copies" "I17",
    /// Bug: a nest deletes its copy of a checkpoint before another nest has a newer copy.
    EarlyForget "early-forget" "I17",
    /// Bug: once a bird has merged a checkpoint of a duplicate instance, it ignores all newer
    /// states of that duplicate.
    CheckpointsAsEnds "checkpoints-as-ends" "I17",
    /// Bug: the checkpoint of a stopped bird is restored into the next bird of that name.
    StoppedCopies "stopped-copies" "I17",
    /// Bug: a nest leaves before the other nests have caught up with its registry.
    UntoldLeave "untold-leave" "I6",
    /// Bug: a nest leaves before it has handed over its birds.
    HastyLeave "hasty-leave" "I6",
    /// Bug: a request is answered before its registry operation is replicated to a second nest.
    OneHolder "one-holder" "I6",
    /// Bug: a start request is answered before the bird has hatched.
    EarlyStarted "early-started" "I6",
    /// Bug: a request whose deadline passes is never answered.
    UnansweredUsers "unanswered-users" "I7",
    /// Bug: the idempotency key of a start request is ignored, so a retry counts as a new request.
    IgnoredToken "ignored-token" "I6",
    /// Bug: a stop request is answered before the bird's instance has ended.
    EarlyStopped "early-stopped" "I6",
    /// Bug: a nest executes a request that arrives late, without first checking that the requester
    /// is still waiting for it.
    UnclaimedCopies "unclaimed-copies" "I6",
    /// Bug: the owner of a name executes requests before the other nests have reported which birds
    /// they run.
    UnsettledAnswers "unsettled-answers" "I6",
    /// Bug: a nest executes requests for a name too early. A peer has reported a running bird of
    /// that name, but the bird's record hasn't arrived yet.
    DeniedBirths "denied-births" "I6",
    /// Bug: the owner of a name answers "no such bird" before the other nests have reported which
    /// birds they run.
    UnsettledDenial "unsettled-denial" "I6",
    /// Bug: a delayed duplicate of a request is executed again.
    RepeatedRequests "repeated-requests" "I6",
    /// Bug: a nest considers itself the owner of some names that the ring gives to others.
    SelfishRing "selfish-ring" "I3",
    /// Bug: a name's owner is its hash modulo the number of nests, so that a join moves almost all
    /// names.
    CountedRing "counted-ring" "I2",
    /// Bug: a nest ignores changes of the system clock.
    StoppedClocks "stopped-clocks" "I1",
    /// Bug: of two incarnations of a nest, the older one counts as current.
    OlderIncarnations "older-incarnations" "L1",
    /// Bug: nests that were lost in a partition are never dialled again.
    LostNests "lost-nests" "L1",
    /// Bug: a link that receives nothing is never closed.
    DeafLinks "deaf-links" "L4",
    /// Bug: nests don't relay frames between two nests that have no link.
    NoRelays "no-relays" "L4",
    /// Bug: a nest doesn't refute the suspicion that it is dead.
    UnansweredSuspicion "unanswered-suspicion" "I14",
    /// Bug: a joining nest takes over birds at once, though its settings tell it to wait.
    HastyShares "hasty-shares" "I18",
    /// Bug: a new nest keeps waiting for a rebalance even after another nest has left the hash ring
    /// or died. It should take over its share of the birds at that point.
    ForgottenShares "forgotten-shares" "L6",
    /// Bug: a nest that is waiting for a rebalance ignores rebalance requests made on other nests.
    DeafShares "deaf-shares" "L6",
    /// Bug: the id of a finished call is used again for another call.
    ReusedCallIds "reused-call-ids" "I8",
    /// Bug: a call whose deadline passes never ends.
    ForgottenCalls "forgotten-calls" "I7",
    /// Bug: a call is forwarded any number of times while nests disagree about its owner.
    NoHopLimit "no-hop-limit" "I13",
    ;
    /// Bug: when the link to a nest closes, no nest dials that nest to find out whether it is dead.
    NoProbes "no-probes" "a death is noticed within a second",
    /// Bug: a nest leaves without notifying its neighbours.
    NoGoodbye "no-goodbye" "a leave is noticed at once",
    /// Bug: joins aren't batched, so the ring changes once for every joining nest.
    SingleJoins "single-joins" "a mass join changes the ring a few times",
    /// Bug: each membership update is passed on only twice.
    FewTransmissions "few-transmissions" "all nests notice a silent host within seven seconds",
    /// Bug: a nest declares a peer dead when the peer refuses connections. It doesn't ask other
    /// nests to double-check first.
    HastyVerdicts "hasty-verdicts" "a nest that others reach is not declared dead",
    /// Bug: a nest that doesn't answer pings isn't pinged through other nests.
    NoIndirectPings "no-indirect-pings" "a nest that others can reach is not suspected",
    /// Bug: two neighbours don't exchange their full member lists when the lists differ.
    NoFullExchange "no-full-exchange" "missed member updates are delivered later",
    /// Bug: in a large flock, a nest sends heartbeats on each link as often as in a small flock.
    BusyHeartbeats "busy-heartbeats" "an idle nest sends at most ten frames a second",
    /// Bug: if `leave` times out, the nest leaves the flock without ending its remaining birds.
    LivingLeavers "living-leavers" "a bird that couldn't be handed over ends before it hatches elsewhere",
    /// Bug: if a bird moves twice without hatching in between, its next hatch is mistaken for its
    /// first. A failure of that hatch then removes the bird.
    ForgottenHatches "forgotten-hatches" "an unavailable database costs no bird",
    /// Bug: a joining nest forms its own flock if a leaving nest still has the same name.
    ImpatientSuccessors "impatient-successors" "a nest joins once the previous nest of its name has left",
    /// Bug: calls follow a cached route after the bird's record has changed.
    StaleRoutes "stale-routes" "a call to a stopped bird fails with `NoSuchBird`",
    /// Bug: nests confirm each other's views even if they use different placement rules.
    UnsealedRule "unsealed-rule" "the ring becomes balanced at a rebalance",
    /// Bug: with `Rebalancing::Passive`, the hash ring switches from `Rule::Plain` to
    /// `Rule::Balanced` without waiting for a rebalance. It switches as soon as the last nest of an
    /// old version has left.
    HastyRule "hasty-rule" "passive nests keep the plain ring until a rebalance",
    /// Bug: a call is delayed until after its bird has been stopped, and then starts the bird
    /// again.
    ForgottenStops "forgotten-stops" "a call from before a stop starts no bird",
    /// Bug: a stop request is answered before all members know that the bird was stopped.
    NoStopBarriers "no-stop-barriers" "a call after a stop starts a new bird",
    /// Bug: if a call arrives while an idle bird is shutting down, the bird doesn't hatch again.
    LostWakeUps "lost-wake-ups" "the next instance answers a call that meets an idle end",
    /// Bug: a bird loses its reminders when it shuts down for being idle.
    IdleDeletes "idle-deletes" "a reminder wakes its bird",
    /// Bug: a reminder is confirmed before a second nest has it.
    UnconfirmedReminders "unconfirmed-reminders" "a confirmed reminder survives its nest",
    /// Bug: a reminder is deleted before its handler has returned.
    EarlyDeletions "early-deletions" "a reminder fires again if its nest dies during the handler",
    /// Bug: reminders have no anti-entropy.
    UnsyncedReminders "unsynced-reminders" "reminders survive the replacement of all nests",
    /// Bug: a periodic reminder fires once for each missed period.
    CaughtUpPeriods "caught-up-periods" "missed periods fire once",
    /// Bug: a bird is stopped during a partition, and the next bird of that name inherits its
    /// reminders.
    InheritedReminders "inherited-reminders" "a stop deletes the reminders on both sides",
    /// Bug: if a state to be merged arrives while an idle bird is shutting down, the state is lost.
    LateMerges "late-merges" "a state that meets an idle end is merged by the next instance",
    /// Bug: when an idle bird has shut down, the request to delete its checkpoint is never resent.
    /// If that request is lost, the stale checkpoint stays.
    StaleCopies "stale-copies" "an idle end deletes the bird's checkpoint",
    /// Bug: tombstones of reminders expire as soon as a partition has healed.
    HastyTombstones "hasty-tombstones" "a reminder stays cancelled after a long partition",
    /// Bug: every nest forwards each update of member metadata to all its neighbours.
    FloodedCards "flooded-cards" "a mass join sends each nest only a few hundred member updates",
}

impl Bug {
    /// Returns the bug with this command-line name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().chain(Self::MEMBERSHIP).copied().find(|bug| bug.name() == name)
    }
}

#[cfg(feature = "planted-bugs")]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

/// Switches on a planted bug for everything that this thread does from then on; `None` switches it
/// off.
#[cfg(feature = "planted-bugs")]
pub fn plant(bug: Option<Bug>) {
    PLANTED.set(bug);
}

/// Whether this bug is planted.
#[cfg(feature = "planted-bugs")]
pub(crate) fn planted(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}

/// Always `false`: the feature `planted-bugs` is off.
#[cfg(not(feature = "planted-bugs"))]
pub(crate) const fn planted(_: Bug) -> bool {
    false
}
