//! Planted bugs: deliberately wrong rules, which prove that the simulator's checks can fail.
//!
//! There is at most one for each invariant, and `tests/bugs.rs` names that invariant. Without the
//! feature `planted-bugs`, [`planted`] is a constant `false`, and the compiler removes the wrong
//! branches.

/// A deliberately wrong rule that can be switched on with `plant`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    not(feature = "planted-bugs"),
    allow(unreachable_pub, reason = "exported only with the feature")
)]
pub enum Bug {
    /// A nest ignores changes of the system clock.
    StoppedClocks,
    /// A name's owner is its hash modulo the number of nests, so that a join moves almost all
    /// names.
    CountedRing,
    /// A nest considers itself the owner of some names that the ring gives to others.
    SelfishRing,
    /// A nest silently ignores a second record for a name that it already has. The nests'
    /// registries then differ.
    DroppedLoser,
    /// A nest handles the report of a bird's end too early, before the registry operation that
    /// ended the bird has arrived.
    EarlyEnds,
    /// A request is answered before its registry operation is replicated to a second nest.
    OneHolder,
    /// A call whose deadline passes never ends.
    ForgottenCalls,
    /// The id of a finished call is used again for another call.
    ReusedCallIds,
    /// A bird that moves may get a lower fencing token than it had.
    LowFences,
    /// A bird that moves loses its crash history, and so may be restarted too often.
    ForgottenCrashes,
    /// A call is forwarded any number of times while nests disagree about its owner.
    NoHopLimit,
    /// A nest doesn't refute the suspicion that it is dead.
    UnansweredSuspicion,
    /// A bird stops on its old nest before the new owner is ready to take it over.
    EarlyDeparts,
    /// A joining nest declares itself up before all other nests have it in their views.
    UnheldJoiner,
    /// A bird that moves loses its state.
    ForgottenStates,
    /// A joining nest takes over birds at once, though its settings tell it to wait.
    HastyShares,
    /// The quorum policy is ignored, so birds keep running even if too few nests are up.
    NoQuorum,
    /// A bird may be placed on a nest that lacks the labels the bird requires.
    IgnoredLabels,
    /// Of two incarnations of a nest, the older one counts as current.
    OlderIncarnations,
    /// A bird whose record lost a conflict keeps running.
    LivingLosers,
    /// A link that receives nothing is never closed.
    DeafLinks,
    /// A nest that is waiting for a rebalance ignores rebalance requests made on other nests.
    DeafShares,
    /// A bird loses its reminders when it shuts down for being idle.
    IdleDeletes,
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

#[cfg(feature = "planted-bugs")]
pub(crate) fn planted(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}

/// Always `false`: the feature `planted-bugs` is off.
#[cfg(not(feature = "planted-bugs"))]
pub(crate) const fn planted(_: Bug) -> bool {
    false
}
