//! Decides whether to admit a peer. The checks include the peer's name and clock.

use std::time::Duration;

use flock_proto::{Config, Hlc, NestId, NestName, NestState, Peer, Via};

use crate::runtime::lock;
use crate::transport::frame::WIRE;
use crate::transport::hello::{Hello, LinkKind, Reason, Refusal};
use crate::transport::links::{Links, OpenLinks};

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

/// A running nest whose name another nest claims.
struct Holder {
    address: String,
    state: NestState,
    /// The time since its last frame. `None` without a direct link.
    silent_for: Option<Duration>,
}

impl Links {
    /// Decides whether the sender of this hello is admitted. If not, returns the [`Refusal`]
    /// message to send back.
    pub(super) fn admit(&self, hello: &Hello) -> Result<(), Refusal> {
        let me = lock(&self.me).clone();
        let refuse = |code, why: String| Err(Refusal::new(code, why));
        if hello.flock != me.flock {
            let why = format!("this nest belongs to flock {}", me.flock);
            return refuse(Reason::OTHER_FLOCK, why);
        }
        if !(hello.min..=hello.max).contains(&WIRE) {
            let why = format!("this nest speaks version {WIRE} of the wire protocol");
            return refuse(Reason::VERSION, why);
        }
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
        if hello.nest == me.nest {
            return Err(self.namesake(hello));
        }
        self.check_excluded(hello)?;
        let open = lock(&self.open);
        if open.count() >= self.config.most_links {
            return refuse(Reason::CROWDED, "this nest has too many links already".into());
        }
        if let Some(holder) = self.name_holder(&hello.nest, hello.id, &open) {
            return Err(taken(hello, Some(holder.state), holder.silent_for));
        }
        let is_control = hello.link == LinkKind::Control;
        if is_control && open.control.get(&hello.id).is_some_and(|it| it.peer.name != hello.nest) {
            let why = "another nest already has the same incarnation number";
            return Err(Refusal::outdated(why, hello.id));
        }
        if let Some(&above) = open.known.get(&hello.nest).filter(|&&known| known > hello.id) {
            return Err(Refusal::outdated("a later incarnation of the same nest is known", above));
        }
        if is_control && open.dialling.contains(&hello.address) && me.id < hello.id {
            let why = "both nests dialled at the same time, and the other connection is used";
            return refuse(Reason::BUSY, why.into());
        }
        Ok(())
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
        self.disconnect(peer);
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

    /// Returns the refusal for a peer that has this nest's own name.
    fn namesake(&self, hello: &Hello) -> Refusal {
        let view = self.view.load();
        let state = view.my_state();
        if state == Some(NestState::Joining) && hello.id < view.me() {
            // Both nests are joining under the same name. The peer started first, so it wins the
            // name.
            return Refusal::new(
                Reason::BUSY,
                "this nest is joining under the same name, and started later",
            );
        }
        taken(hello, state, Some(Duration::ZERO))
    }

    /// The state of the running nest that has the peer's name at another address. A link to the
    /// peer would replace that nest, whichever side has dialled.
    pub(super) fn holder_elsewhere(&self, peer: &Peer, open: &OpenLinks) -> Option<NestState> {
        let holder = self.name_holder(&peer.name, peer.id, open)?;
        (holder.address != peer.address).then_some(holder.state)
    }

    /// Returns the running nest that has this name, unless its ID is `id`.
    ///
    /// If this nest has a direct link to the holder, the holder counts as running until its
    /// heartbeats time out. Without such a link, the holder counts as running while it is reachable
    /// through a relay.
    fn name_holder(&self, name: &NestName, id: NestId, open: &OpenLinks) -> Option<Holder> {
        let view = self.view.load();
        let member = view.members().iter().find(|it| it.name == *name && it.id != id);
        // A linked nest isn't a member yet while its card is on the way.
        let state = member.map_or(NestState::Joining, |it| it.state);
        let mut links = open.control.values();
        if let Some(link) = links.find(|it| it.peer.name == *name && it.peer.id != id) {
            let nests = u32::try_from(open.control.len()).unwrap_or(u32::MAX);
            let (_, silence) = Config::default().heartbeat_times(nests);
            let silent_for = self.now().since(link.received_at());
            let address = link.peer.address.clone();
            let holder = Holder { address, state, silent_for: Some(silent_for) };
            return (silent_for < silence).then_some(holder);
        }
        let relayed = member.filter(|it| matches!(it.via, Via::Relay(_)));
        relayed.map(|it| Holder { address: it.address.to_string(), state, silent_for: None })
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

/// Builds a `NAME_TAKEN` refusal. Sets `soon_free` if the name's holder is leaving, or is still
/// joining and may fail to join.
fn taken(hello: &Hello, state: Option<NestState>, silent_for: Option<Duration>) -> Refusal {
    let (soon_free, does) = match state {
        Some(NestState::Leaving) => (true, "is leaving"),
        Some(NestState::Joining) => (true, "is joining"),
        _ => (false, "is running"),
    };
    let why = format!("another nest named {} {does}", hello.nest);
    let silent_ms = silent_for.map(|span| u64::try_from(span.as_millis()).unwrap_or(u64::MAX));
    Refusal { soon_free, silent_ms, ..Refusal::new(Reason::NAME_TAKEN, why) }
}
