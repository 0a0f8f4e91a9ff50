//! What a driver asks during a handshake: whether the peer may have its name.

use std::time::Duration;

use crate::{NestId, NestName, NestState, Peer};

/// A peer's claim to a name, for [`Nest::judge_claim`](crate::Nest::judge_claim).
#[derive(Clone, Copy, Debug)]
pub struct NameClaim<'a> {
    pub(crate) id: NestId,
    pub(crate) name: &'a NestName,
    pub(crate) address: &'a str,
    pub(crate) is_address_proven: bool,
}

impl<'a> NameClaim<'a> {
    /// The claim that this peer makes in its handshake.
    pub fn of(peer: &'a Peer) -> Self {
        Self { id: peer.id, name: &peer.name, address: &peer.address, is_address_proven: false }
    }

    /// Like [`Self::of`], for a peer that is trusted to be the only process at its address. Any
    /// other incarnation with that address then counts as gone.
    pub(crate) fn proven(peer: &'a Peer) -> Self {
        Self { is_address_proven: true, ..Self::of(peer) }
    }
}

/// Why a peer gets no link under its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameRefusal {
    /// Another nest has the name. The peer should get
    /// [`Input::NameTaken`](crate::Input::NameTaken).
    Taken {
        /// The state of that nest.
        by: Holder,
        /// The time since its last frame. `None` without a link to it.
        silent_for: Option<Duration>,
    },
    /// A later incarnation had the name. The peer should get
    /// [`Input::Outdated`](crate::Input::Outdated).
    Outdated {
        /// That incarnation.
        above: NestId,
    },
    /// This nest is joining under the same name. The peer has started first, so it needn't wait.
    Yielded,
}

/// The state of the nest that holds a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    /// Its join may still fail.
    Joining,
    /// It has joined, and isn't leaving.
    Running,
    /// It is handing over its birds.
    Leaving,
    /// It can't be reached, and doesn't count as dead yet.
    Unreachable,
}

impl Holder {
    /// Whether the name may soon be free.
    pub const fn may_go_soon(self) -> bool {
        !matches!(self, Self::Running)
    }
}

impl From<NestState> for Holder {
    fn from(state: NestState) -> Self {
        match state {
            NestState::Joining => Self::Joining,
            NestState::Up => Self::Running,
            NestState::Leaving => Self::Leaving,
        }
    }
}
