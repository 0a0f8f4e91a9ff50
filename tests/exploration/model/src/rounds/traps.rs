//! Mistakes that can be planted, each with a scene that shows it.

use super::check::Property;
use super::scenes::{self, Scene};

/// A mistake in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trap {
    /// A member calls a bird before the earlier members that name it have ended.
    OverlappingMembers,
    /// A group lacks the birds whose turns were all undone.
    SilentDeclines,
    /// The next member may call a bird whose plain field an undone turn has changed.
    SharedTraces,
    /// A round goes on after a turn has failed to be sealed.
    IgnoredCulprits,
    /// The bird's own committer gets a sealed turn.
    PublishedSeals,
    /// A round that ends early undoes only the open turn.
    KeptSeals,
    /// The call of a member that has left joins the next member's turn.
    UnnumberedCalls,
    /// A decline is answered before the commit.
    EarlyDeclines,
    /// A bird that no member has called isn't written, although it keeps a key.
    UnwrittenKeys,
    /// A round admits two members with one key.
    TwinKeys,
    /// The keys of the members aren't looked up.
    NoLookUp,
    /// A try waits for any held bird.
    QueuingTries,
    /// The wanted birds are taken in any order.
    UnorderedWants,
    /// A transaction never wants the birds that have refused its tries.
    EndlessTries,
    /// A closure waits without a limit for a bird that it finds.
    WaitingFinders,
    /// The next attempt doesn't name the bird that was missed.
    ForgottenMisses,
    /// A member calls a found bird to which a later one has sent a call.
    LateFinders,
}

impl Trap {
    /// Each trap, with a scene and the property that it violates there first.
    pub const PROOFS: &[(Self, Scene, Property)] = &[
        (Self::OverlappingMembers, scenes::SALE, Property::Atomicity),
        (Self::SilentDeclines, scenes::SALE, Property::Serializability),
        (Self::SharedTraces, scenes::PLAIN_FIELD, Property::Serializability),
        (Self::IgnoredCulprits, scenes::FAILING_SEAL, Property::Atomicity),
        (Self::PublishedSeals, scenes::SALE, Property::NoEscapedTurn),
        (Self::KeptSeals, scenes::SALE, Property::NoEscapedTurn),
        (Self::UnnumberedCalls, scenes::SALE, Property::NoEscapedTurn),
        (Self::EarlyDeclines, scenes::SALE, Property::NoEarlyAnswer),
        (Self::UnwrittenKeys, scenes::SALE, Property::NoEarlyAnswer),
        (Self::TwinKeys, scenes::SAME_KEY, Property::OncePerKey),
        (Self::NoLookUp, scenes::SAME_KEY, Property::OncePerKey),
        (Self::QueuingTries, scenes::CROSSING, Property::NoDeadlock),
        (Self::UnorderedWants, scenes::CROSSING, Property::NoDeadlock),
        (Self::EndlessTries, scenes::CROSSING, Property::NoLivelock),
        (Self::WaitingFinders, scenes::CROSSING_FINDERS, Property::NoDeadlock),
        (Self::ForgottenMisses, scenes::CROSSING_FINDERS, Property::NoLivelock),
        (Self::LateFinders, scenes::FINDERS, Property::Atomicity),
    ];
}
