//! Decides whether to admit a peer. The checks include its flock and its clock.

use flock_proto::{Hlc, NestId, NestState};

use crate::base::runtime::lock;
use crate::cluster::transport::hello::{Hello, LinkKind, Reason, Refusal};
use crate::cluster::transport::links::Links;

/// The maximum number of excluded incarnations that are remembered. If the oldest comes again, the
/// protocol core excludes it again.
const MAX_EXCLUDED: usize = 1024;

/// Offsets that convert the nest's monotonic [`Time`](flock_proto::Time) to wall-clock time for
/// handshakes, in microseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClockOffsets {
    /// The offset that this nest uses for its timestamps.
    pub(super) ahead: i64,
    /// The offset of the operating system's clock. Only set if that clock has jumped since the nest
    /// started. After a jump, either offset may be the correct one.
    pub(super) system: Option<i64>,
}

impl Links {
    /// Decides whether the sender of this hello is admitted. If not, returns the [`Refusal`]
    /// message to send back.
    pub(super) fn admit(&self, hello: &Hello) -> Result<(), Refusal> {
        let me = lock(&self.me).clone();
        let refuse = |code, why: String| Err(Refusal::new(code, why));
        self.check_flock(&hello.flock)?;
        if hello.id == me.id && hello.nest == me.nest {
            return refuse(Reason::MYSELF, "the nest dialled itself".into());
        }
        if hello.id == me.id {
            let why = "this nest already has the same incarnation number";
            return Err(Refusal::outdated(why, me.id));
        }
        if let Some(ahead_ms) = self.skew(hello) {
            return refuse(Reason::CLOCK, self.describe_skew(ahead_ms));
        }
        self.check_excluded(hello)?;
        let open = lock(&self.open);
        if open.count() >= self.config.most_links {
            return refuse(Reason::TOO_MANY_LINKS, "this nest has too many links already".into());
        }
        let is_control = hello.link == LinkKind::Control;
        if is_control
            && open.control.get(&hello.id).is_some_and(|link| link.peer.name != hello.nest)
        {
            let why = "another nest already has the same incarnation number";
            return Err(Refusal::outdated(why, hello.id));
        }
        if is_control && open.dialling.contains(&hello.address) && me.id < hello.id {
            let why = "both nests dialled at the same time, and the other connection is used";
            return refuse(Reason::BUSY, why.into());
        }
        Ok(())
    }

    pub(super) fn check_flock(&self, flock: &str) -> Result<(), Refusal> {
        let me = lock(&self.me);
        if flock == me.flock {
            return Ok(());
        }
        Err(Refusal::new(Reason::OTHER_FLOCK, format!("this nest belongs to flock {}", me.flock)))
    }

    /// Closes the links to a peer, and refuses it from now on. Applies
    /// [`Effect::Exclude`](flock_proto::Effect::Exclude).
    pub(crate) fn exclude(&self, peer: NestId, why: String) {
        let mut open = lock(&self.open);
        open.excluded.insert(peer, why);
        if open.excluded.len() > MAX_EXCLUDED {
            open.excluded.pop_first();
        }
        drop(open);
        self.close_links_to(peer);
    }

    /// Refuses an excluded peer, unless it has come up in this flock through other nests.
    pub(super) fn check_excluded(&self, peer: &Hello) -> Result<(), Refusal> {
        let Some(why) = lock(&self.open).excluded.get(&peer.id).cloned() else { return Ok(()) };
        let state = self.view.load().member(peer.id).map(|member| member.state);
        match state {
            Some(NestState::Up | NestState::Leaving) => Ok(()),
            _ => Err(Refusal::new(Reason::EXCLUDED, why)),
        }
    }

    /// Sets the clock offsets used in future handshakes. Applies
    /// [`Effect::WallClock`](flock_proto::Effect::WallClock).
    pub(crate) fn set_clock(&self, ahead: i64, system: Option<i64>) {
        *lock(&self.clock) = ClockOffsets { ahead, system };
    }

    /// Returns the nest's current time plus `ahead` microseconds, as a timestamp.
    pub(super) fn stamp(&self, ahead: i64) -> Hlc {
        Hlc::at(self.now().shifted(ahead))
    }

    /// How far the peer's clock is ahead of this nest's, in milliseconds (negative if behind).
    /// `None` if the difference is within the limit.
    pub(super) fn skew(&self, hello: &Hello) -> Option<i64> {
        let (theirs, clock) = (hello.clock.time().ahead_of(self.now()), *lock(&self.clock));
        let most = self.config.max_skew.as_micros();
        let is_far = |mine: i64| u128::from(theirs.abs_diff(mine)) > most;
        let is_wrong = is_far(clock.ahead) && clock.system.is_none_or(is_far);
        is_wrong.then(|| theirs.saturating_sub(clock.ahead) / 1000)
    }

    pub(super) fn is_joining(&self) -> bool {
        self.view.load().my_state() == Some(NestState::Joining)
    }

    /// Builds the refusal text for a peer with too much clock skew. The text addresses the peer, so
    /// "your clock" means the peer's clock.
    pub(super) fn describe_skew(&self, ahead_ms: i64) -> String {
        let (off, way) = match ahead_ms {
            0.. => (ahead_ms, "ahead of"),
            _ => (ahead_ms.saturating_neg(), "behind"),
        };
        let (me, most) = (lock(&self.me).nest.clone(), self.config.max_skew);
        format!("your clock is {off} ms {way} that of {me}, and clocks may differ by {most:?}")
    }
}
