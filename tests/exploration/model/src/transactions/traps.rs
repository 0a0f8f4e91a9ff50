//! Mistakes that can be planted, each with a scene that shows it.

use super::check::Property;
use super::scenes::{self, Scene};

/// A mistake in the protocol. Most are also in `flock-actix/src/base/runtime/bugs.rs`, by the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trap {
    /// The store gives a verdict for each row.
    SplitGroups,
    /// A bird without a verdict just hatches again.
    NoFence,
    /// A fence has the proposed stamp.
    EqualFence,
    /// A fence releases the effects of the proposed version.
    FenceReleases,
    /// A bird takes an unknown outcome for a commit.
    UnknownIsCommitted,
    /// A coordinator takes an unknown outcome for an abort.
    UnknownIsAborted,
    /// The successor of a dead instance doesn't fence.
    TrustingSuccessor,
    /// A bird that hasn't confirmed the commit gets no `flock.check`.
    NoConfirmation,
    /// An attempt that finds the receipt answers without having the birds check their rows.
    UncheckedRepeats,
    /// A bird without a row doesn't fence.
    NoMarkerFence,
    /// A group may be sent at any time.
    LateGroups,
    /// The coordinators take the birds in different orders.
    UnorderedTakes,
    /// A read transaction checks no rows.
    UncheckedReads,
    /// A group lacks the birds that have only read.
    SilentReaders,
    /// The receipt is looked up before its bird is held.
    EarlyLookUp,
}

impl Trap {
    /// Each trap, with a scene and the property that it violates there first.
    pub const PROOFS: &[(Self, Scene, Property)] = &[
        (Self::SplitGroups, scenes::TRANSFERS, Property::Atomicity),
        (Self::NoFence, scenes::TRANSFERS, Property::NoStaleAnswer),
        (Self::EqualFence, scenes::TRANSFERS, Property::Atomicity),
        (Self::FenceReleases, scenes::TRANSFERS, Property::CommittedEffects),
        (Self::UnknownIsCommitted, scenes::TRANSFERS, Property::CommittedEffects),
        (Self::UnknownIsAborted, scenes::TRANSFERS, Property::NoStaleAnswer),
        (Self::TrustingSuccessor, scenes::TRANSFERS, Property::NoStaleAnswer),
        (Self::NoConfirmation, scenes::LONG_PARTITION, Property::NoStaleAnswer),
        (Self::UncheckedRepeats, scenes::LONG_PARTITION, Property::NoStaleAnswer),
        (Self::NoMarkerFence, scenes::NO_ROWS, Property::NoStaleAnswer),
        (Self::LateGroups, scenes::FAILING_BODY, Property::NoStaleAnswer),
        (Self::UnorderedTakes, scenes::TRANSFERS, Property::NoDeadlock),
        (Self::UncheckedReads, scenes::READER, Property::Serializability),
        (Self::SilentReaders, scenes::WRITE_SKEW, Property::Serializability),
        (Self::EarlyLookUp, scenes::SAME_KEY, Property::OncePerKey),
    ];
}
