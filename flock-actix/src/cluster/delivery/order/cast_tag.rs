//! What a cast carries in the field in which a call has its id.
//!
//! | bits of `slot`, from the highest | content |
//! |---|---|
//! | 1 | whether the cast comes straight from its sender, and so has a lane and a path |
//! | 4 | how many mailboxes it has left |
//! | 10 | the sender's lane: 0, 256 plus a worker's number, 512 plus a runtime's, or 768 for the router |
//! | 17 | 0 |
//!
//! `generation` is the number of the path.

use flock_proto::{CallHead, CallId, CallKind};

use crate::base::runtime::threads::Lane;

const FROM_SENDER: u32 = 1 << 31;
const MOVES_AT: u32 = 27;
const LANE_AT: u32 = 17;

/// The greatest number of moves that a tag can hold.
pub(crate) const MAX_MOVES: u8 = 15;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CastTag {
    /// How many mailboxes the cast has left unhandled, mostly because its bird has moved.
    pub(crate) moves: u8,
    /// `None` once a nest has forwarded the cast to a bird that has moved.
    pub(crate) path: Option<Path>,
}

/// The link or the relay over which a sender has sent a cast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Path {
    pub(crate) lane: Lane,
    /// 0 until a connection between the two nests breaks. From then on, a new path has a greater number.
    pub(crate) number: u32,
}

impl CastTag {
    /// A call has the default tag.
    #[inline]
    pub(crate) fn of(head: &CallHead<'_>) -> Self {
        if !matches!(head.kind, CallKind::Cast | CallKind::Retry { call: false }) {
            return Self::default();
        }
        let CallId { slot, generation } = head.id;
        let lane = Lane::of_code((slot >> LANE_AT) as u16);
        // A cast that is sent back keeps its bits, but has left its path.
        let has_path = slot & FROM_SENDER != 0 && head.kind == CallKind::Cast;
        Self {
            path: has_path.then_some(Path { lane, number: generation }),
            ..Self::without_path(head.id)
        }
    }

    /// Reads the id of a cast that is no longer on its way over that path.
    #[inline]
    pub(crate) const fn without_path(id: CallId) -> Self {
        Self { moves: (id.slot >> MOVES_AT) as u8 & MAX_MOVES, path: None }
    }

    #[inline(always)]
    pub(crate) fn encode(self) -> CallId {
        let moves = u32::from(self.moves.min(MAX_MOVES)) << MOVES_AT;
        let Some(Path { lane, number }) = self.path else {
            return CallId { slot: moves, generation: 0 };
        };
        let lane = u32::from(lane.code());
        CallId { slot: FROM_SENDER | moves | (lane << LANE_AT), generation: number }
    }

    /// Whether the cast follows a broken connection. A relay must then drop it rather than delay it.
    pub(crate) fn follows_break(self) -> bool {
        self.path.is_some_and(|path| path.number > 0)
    }
}

#[cfg(test)]
mod tests {
    use flock_proto::{Fingerprint, Hlc, MessageId, NestId, SpeciesId};

    use crate::cluster::delivery::order::cast_tag::*;

    fn head(kind: CallKind, id: CallId) -> CallHead<'static> {
        CallHead {
            kind,
            redirected: false,
            hop: 0,
            fingerprint: Fingerprint(0),
            hlc: Hlc(0),
            id,
            origin: NestId(1),
            dest: NestId(2),
            remaining: Default::default(),
            species: SpeciesId(0),
            message: MessageId(0),
            name: "wren",
        }
    }

    const TAG: CastTag =
        CastTag { moves: 3, path: Some(Path { lane: Lane::Runtime(255), number: 9 }) };

    #[test]
    fn a_tag_keeps_its_bits() {
        let id = CallId { slot: (1 << 31) | (3 << 27) | (767 << 17), generation: 9 };
        assert_eq!(TAG.encode(), id);
        assert_eq!(CastTag::of(&head(CallKind::Cast, id)), TAG);
    }

    #[test]
    fn a_call_has_no_path_and_neither_has_a_cast_that_was_forwarded_or_sent_back() {
        let without_path = CastTag { path: None, ..TAG };
        assert_eq!(CastTag::of(&head(CallKind::Call, TAG.encode())), CastTag::default());
        assert_eq!(CastTag::of(&head(CallKind::Cast, without_path.encode())), without_path);
        assert_eq!(CastTag::of(&head(CallKind::Retry { call: false }, TAG.encode())), without_path);
    }
}
