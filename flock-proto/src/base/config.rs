//! The settings of a nest's core, with the reason for each default.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::{NestName, SpeciesId};

/// A nest whose timer fires later than this, or whose step takes longer, counts as
/// [stalled](crate::Input::Stalled).
pub const STALL: Duration = Duration::from_millis(100);

/// The identity of a nest and what it can run. Fixed while the process runs.
#[derive(Clone, Debug)]
pub struct Me {
    /// The nest's name, unique in the flock.
    pub name: NestName,
    /// The address that other nests dial, as `host:port`.
    pub address: String,
    /// The nest's share of the birds' names, relative to the weights of the other nests. A nest of
    /// weight 0 owns no names.
    pub weight: u32,
    /// The species that this nest can hatch.
    pub species: BTreeSet<SpeciesId>,
    /// Species whose [fencing tokens](crate::Fence) must grow whenever a bird continues on another
    /// nest, even if the previous nest died. Must be a subset of [`species`](Self::species).
    ///
    /// Tokens are timestamps, and the dead nest's clock may have been ahead. So these birds wait
    /// for [`Config::clock_skew`] before they hatch elsewhere.
    pub fenced: BTreeSet<SpeciesId>,
    /// The nest's labels and zone, and per-species settings for where and when birds run.
    pub hosting: crate::Hosting,
    /// Addresses of nests through which to join the flock, as `host:port` each.
    pub seeds: Vec<String>,
}

/// Which side of a partition keeps its birds running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Policy {
    /// Every side keeps its birds running. The sides merge when they meet again.
    #[default]
    Available,
    /// Only a side with more than half of all nests keeps its birds running. There may be no such
    /// side.
    Majority,
    /// Every side with at least this many nests keeps its birds running. There may be two such
    /// sides.
    Quorum(u32),
}

/// Whether a nest that joins the flock takes over birds from the other nests at once or later.
///
/// Each nest follows its own setting, so one flock can contain nests with different settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Rebalancing {
    /// The nest takes over its share of the birds as soon as it is up.
    #[default]
    Active,
    /// The nest joins with weight 0, so no birds move to it. It switches to its configured weight
    /// when a user requests a rebalance ([`Input::Rebalance`](crate::Input::Rebalance)), or when a
    /// nest that owns names dies or leaves.
    ///
    /// The nest uses its configured weight right away in two cases: no other nest owns names, or no
    /// birds would have to move.
    Passive,
}

/// The settings of a nest's core: intervals, timeouts and limits.
#[derive(Clone, Debug)]
pub struct Config {
    /// How long a nest looks for an existing flock before it forms one alone.
    pub form_after: Duration,
    /// Replaces [`form_after`](Self::form_after) while the host name of a seed hasn't resolved. A
    /// resolver may remember a failed look-up long after the seed has come up.
    pub resolve_for: Duration,
    /// Whether a nest without a store allows for a late network. It then waits much longer than
    /// [`form_after`](Self::form_after) for a silent seed, and founds a flock alone only if it is among
    /// its seeds.
    pub waits_for_seeds: bool,
    /// How long a nest without seeds waits before it forms a flock alone. The wait lets a restarted
    /// nest rejoin its previous flock, whose members dial its address once a second.
    pub listen_for: Duration,
    /// How long a joining nest waits for its name to become free. The name may still belong to a
    /// leaving or unresponsive nest. Must be longer than a nest takes to leave gracefully.
    pub wait_for_name: Duration,
    /// How often a joining nest asks whether its name is free.
    pub ask_name_every: Duration,
    /// Whether this nest may form a flock alone when it can't reach any other nest. This doesn't
    /// affect nests that start together: if they reach each other, they form a flock either way.
    pub founds: bool,
    /// Whether the nest has a store. It then waits for [`Input::Hints`](crate::Input::Hints) before
    /// it forms a flock, and doesn't join a flock in which a member refuses its links.
    pub has_store: bool,
    /// How long nests that start together wait for each other before one of them forms the flock.
    pub gather_for: Duration,
    /// How long a nest that leaves may take to hand over its birds. Then it ends the remaining
    /// birds and leaves. A bird that has waited in the queue of moves gets at least a third of this
    /// time, so a leave of very many birds goes on for as long as they keep moving.
    pub leave_for: Duration,
    /// How long a leaving nest waits for its remaining birds to end after the hand-over has failed.
    /// A bird that blocks its thread doesn't end, and must not keep the nest from leaving.
    pub end_for: Duration,
    /// How often a nest dials known nests to which it has no link.
    pub redial_every: Duration,
    /// How long a dial may take. After that, the address may be dialled again, even if the driver
    /// hasn't reported a result.
    pub dial_for: Duration,
    /// How often to dial a nest whose link broke. Declaring the nest dead takes several failed
    /// dials, which should fit into one second.
    pub probe_every: Duration,
    /// For how long to keep dialling a nest whose link broke. After that, only the failure detector
    /// (SWIM) decides whether the nest is dead.
    pub probe_for: Duration,
    /// How many refused connections it takes to declare a peer dead when no third nest can
    /// double-check. The default leaves a process enough time for an immediate restart.
    pub lone_refusals: u32,
    /// If a peer refuses connections, this many other nests are asked to dial it too. The peer is
    /// declared dead only if their connections are all refused as well. Otherwise a firewall that
    /// blocks just this nest could make the peer look dead.
    pub witnesses: usize,
    /// Settings of the SWIM failure detector.
    pub swim: SwimConfig,
    /// How long to delay adding a joining nest to the ring. Nests that join during the delay are
    /// added along with it, so that the ring changes only once.
    pub coalesce_joins: Duration,
    /// In a flock of more than [`few_members`](Self::few_members) nests, the member list is
    /// recomputed at most once in this time. Otherwise, while a hundred nests join, almost every
    /// frame would cause a recomputation.
    pub refresh_every: Duration,
    /// In a flock of up to this many nests, the member list is recomputed at every change, which
    /// takes microseconds.
    pub few_members: usize,
    /// A link that received nothing for this long is closed as broken. In large flocks, the time is
    /// longer: see [`heartbeats`](Self::heartbeats).
    pub link_silence: Duration,
    /// A heartbeat is sent on a link that has been idle for this long. By default a third of
    /// [`link_silence`](Self::link_silence).
    pub heartbeat_every: Duration,
    /// Maximum heartbeats per second over all links, so that idle traffic doesn't grow with the
    /// flock. Rare heartbeats are enough, because they only have to detect half-open connections. A
    /// dead process closes its links, and SWIM detects silent hosts.
    pub heartbeats: u32,
    /// How long to batch updates of members' metadata before gossiping them. When many nests join
    /// at once, each nest then sends a few frames instead of one for each new member and neighbour.
    pub pass_cards_after: Duration,
    /// The gossip fan-out for updates of a member's metadata. A nest splits its neighbours into
    /// those that have a link to the member and those that don't. It forwards the update to this
    /// many random neighbours from each group.
    ///
    /// With a fan-out of 4, an update reaches a hundred nests in four rounds. With 3, one nest in
    /// twenty misses the update until the next heartbeat.
    pub pass_cards_to: usize,
    /// How often a nest compares the digest of its registry with that of another nest. The
    /// comparison detects any lost registry operation, and costs a hundred bytes.
    pub sync_every: Duration,
    /// How long to wait for missing registry operations before requesting them again. Should be at
    /// least a few round trips. Otherwise the nest repeats its request for every newer batch of
    /// operations that arrives in the meantime.
    pub ask_every: Duration,
    /// A registry comparison is aborted if it makes no progress for this long. It may then start
    /// again with another peer, which transfers some of the data twice. To avoid that cost, the
    /// default is long enough to outlast most process freezes.
    pub compare_for: Duration,
    /// The periodic `Status` message includes the version vector if the vector has at most this
    /// many entries. That saves a round trip if the registries differ. Long vectors are too
    /// expensive: sending a thousand entries every second would cost more than all membership
    /// traffic.
    pub short_vector: usize,
    /// How long to collect registry operations before sending them together.
    pub batch_ops: Duration,
    /// Replaces [`batch_ops`](Self::batch_ops) while all waiting operations only wake durable birds
    /// or let them sleep. Calls find such birds by the ring, and the store keeps them, so no other
    /// nest waits for these operations.
    pub batch_wakes: Duration,
    /// When this many registry operations are waiting to be sent, they are sent at once, without
    /// waiting for [`batch_ops`](Self::batch_ops). Must be well below
    /// [`log_len`](RegistryConfig::log_len), because the operations are read from the log.
    pub push_ops: u64,
    /// Settings of the registry, the replicated map of all birds.
    pub registry: RegistryConfig,
    /// Maximum number of unknown bird names that this nest looks up at a time on behalf of waiting
    /// calls. Names beyond the limit aren't looked up, because that many suggest an attack or a
    /// bug.
    pub wanted_cap: usize,
    /// How long a nest remembers the state and fencing token of a duplicate instance, after ending
    /// that duplicate when a partition healed. The surviving instance may have to merge the state,
    /// and must get a greater token.
    ///
    /// Other temporary data expires after the same time, such as tombstones of reminders.
    pub aftermath: Duration,
    /// The largest clock difference that the nest accepts. If the system clock jumps by more, the
    /// nest ignores the jump until a peer confirms the new time. The nest also ignores a peer's
    /// timestamp if it is further ahead than this.
    pub max_clock_skew: Duration,
    /// How often a request without an answer is sent again.
    pub retry_every: Duration,
    /// A nest that has been gone for this long is forgotten. If it comes back, it joins as a new
    /// nest. This time should be longer than most partitions. Until a nest is forgotten, it adds 14
    /// bytes to each version vector.
    pub retire_after: Duration,
    /// How many dead nests are still dialled after `retire_after` has passed, in case they are only
    /// cut off by a partition. If there are more, the most recent ones are chosen. Nests that left
    /// gracefully are never dialled.
    pub lost_nests: usize,
    /// How many registry records a nest scans per [`sync_every`](Self::sync_every). The scan finds
    /// and rewrites records that were written by dead nests. A dead nest can be pruned from the
    /// version vectors only after all its records are rewritten.
    ///
    /// The default scans a million records in eight minutes. The value is capped at half of
    /// [`log_len`](RegistryConfig::log_len).
    pub retire_looks: usize,
    /// Whether this nest takes over its share of the birds when it joins, or later.
    pub rebalancing: Rebalancing,
    /// A joining nest takes over birds only after the ring hasn't changed for this long. If many
    /// nests join one after the other, birds then move once per cool-down instead of once per nest.
    pub cool_down: Duration,
    /// How many birds may be moving from this nest at a time, to all other nests together.
    ///
    /// The limit doesn't apply while this nest is leaving, because it must finish before a
    /// deadline. It doesn't apply after a partition either, because birds may have two instances
    /// until they have moved.
    pub moves_at_once: usize,
    /// How many birds may start to move per second; `None` means no limit. Birds keep handling
    /// calls while they wait for their turn. The limit is ignored in the same cases as
    /// [`moves_at_once`](Self::moves_at_once).
    pub moves_per_second: Option<u32>,
    /// Which side of a partition continues to run birds. All nests of a flock need the same policy.
    pub policy: Policy,
    /// The intended size of the flock. A majority means more than half of this number or more than
    /// half of the known nests, whichever is greater.
    pub expected_nests: u32,
    /// How long a nest keeps trying to join a flock that rejects it for lack of a quorum. The
    /// quorum may return in that time, for example if the missing members are just restarting.
    pub wait_for_quorum: Duration,
    /// A nest stops its birds once it has been without a quorum for this long. The
    /// [`policy`](Self::policy) defines the quorum.
    pub stable_after: Duration,
    /// How long to wait before hatching the birds of a nest that disappeared. Not used with
    /// [`Policy::Available`].
    ///
    /// Must be longer than [`stable_after`](Self::stable_after). The missing nest may be alive
    /// behind a partition. It needs some time to notice the partition, and stops its birds only
    /// `stable_after` later.
    pub take_over_after: Duration,
    /// Maximum difference between the clocks of two nests. Birds of [fenced species](Me::fenced)
    /// wait this long after their nest died before they hatch elsewhere.
    pub clock_skew: Duration,
    /// How many birds may be moving to one other nest at a time. In a leave, this many more may
    /// after each second.
    pub depart_window: usize,
    /// Maximum bytes of state that may be moving to one other nest at a time, apart from
    /// [large](Self::large_bytes) ones. One state may always move.
    pub depart_bytes: usize,
    /// States of more bytes are sent in parts, of which this many bytes may be on their way to one
    /// nest. A heartbeat waits behind them for 10 ms on a link of 1 Gbit/s.
    pub large_bytes: usize,
    /// Maximum bytes of large states whose birds may have stopped for a move at a time. One such
    /// bird may always move, and the others keep running meanwhile.
    ///
    /// The limit doesn't apply after a partition, or after a third of [`leave_for`](Self::leave_for).
    pub large_moves_bytes: usize,
    /// Maximum bytes of checkpoints that this nest holds for birds on other nests. Beyond the
    /// limit, new checkpoints are refused, and the previous ones are kept.
    ///
    /// The limit doesn't cover the states of this nest's own birds. Those usually take about as
    /// much memory as the checkpoints.
    pub standby_bytes: usize,
    /// Maximum number of birds per frame when a nest lists the birds that it will hand over (frames
    /// `Seal` and `SealPart`). With the longest names, the default gives frames of two megabytes.
    pub listed_at_once: usize,
    /// How many names this nest visits in one step when it goes through a whole table, as after a
    /// change of the ring. A nest may have half a million birds, and visiting them all at once
    /// would delay its pings for a second. A default step takes a few milliseconds.
    pub names_per_step: usize,
}

impl Config {
    /// How many of these bytes of state travel within their frame: all, or none if they are large.
    pub(crate) const fn bytes_in_frame(&self, bytes: usize) -> usize {
        if bytes > self.large_bytes { 0 } else { bytes }
    }

    /// Returns the heartbeat interval and the link timeout for a flock of this many nests. A link
    /// that receives nothing within the timeout counts as broken.
    pub fn heartbeat_times(&self, nests: u32) -> (Duration, Duration) {
        let every = Duration::from_secs(1) * nests / self.heartbeats.max(1);
        let every = every.max(self.heartbeat_every);
        // The timeout needs a margin above the interval, for two reasons. A heartbeat may be
        // delayed. And a peer that knows more members sends its heartbeats less often.
        let silence = every + every / 2 + self.link_silence / 2;
        (every, silence.max(self.link_silence))
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            form_after: Duration::from_secs(2),
            resolve_for: Duration::ZERO,
            waits_for_seeds: false,
            listen_for: Duration::ZERO,
            wait_for_name: Duration::from_secs(60),
            ask_name_every: Duration::from_millis(250),
            founds: true,
            has_store: false,
            gather_for: Duration::from_millis(200),
            leave_for: Duration::from_secs(30),
            end_for: Duration::from_secs(1),
            redial_every: Duration::from_secs(1),
            dial_for: Duration::from_secs(5),
            probe_every: Duration::from_millis(120),
            probe_for: Duration::from_secs(3),
            lone_refusals: 4,
            witnesses: 3,
            swim: SwimConfig::default(),
            coalesce_joins: Duration::from_millis(250),
            refresh_every: Duration::from_millis(20),
            few_members: 16,
            link_silence: Duration::from_millis(1500),
            heartbeat_every: Duration::from_millis(500),
            heartbeats: 3,
            pass_cards_after: Duration::from_millis(10),
            pass_cards_to: 4,
            sync_every: Duration::from_secs(1),
            ask_every: Duration::from_millis(200),
            compare_for: Duration::from_secs(5),
            short_vector: 8,
            batch_ops: Duration::from_millis(2),
            batch_wakes: Duration::from_millis(50),
            push_ops: 1024,
            registry: RegistryConfig::default(),
            wanted_cap: 65_536,
            aftermath: Duration::from_secs(60),
            max_clock_skew: Duration::from_secs(10),
            retry_every: Duration::from_millis(500),
            retire_after: Duration::from_secs(3600),
            lost_nests: 32,
            retire_looks: 2048,
            rebalancing: Rebalancing::Active,
            cool_down: Duration::ZERO,
            moves_at_once: usize::MAX,
            moves_per_second: None,
            policy: Policy::Available,
            expected_nests: 0,
            wait_for_quorum: Duration::from_secs(5),
            stable_after: Duration::from_secs(2),
            take_over_after: Duration::from_secs(10),
            clock_skew: Duration::from_millis(500),
            depart_window: 256,
            depart_bytes: 1 << 20,
            large_bytes: 1 << 20,
            large_moves_bytes: 64 << 20,
            standby_bytes: 256 << 20,
            listed_at_once: 4096,
            names_per_step: 1024,
        }
    }
}

/// Settings of SWIM, the protocol that detects dead nests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SwimConfig {
    /// How often a nest pings another one. Determines the traffic of an idle flock.
    pub ping_every: Duration,
    /// A nest that doesn't answer a ping within this time is pinged through other nests. This
    /// should be far longer than a round trip, because a process may be busy for a moment.
    pub ping_for: Duration,
    /// The minimum time for which a nest is suspected before it is declared dead.
    ///
    /// With the default, a process may freeze for five seconds, for example because its machine
    /// swaps or is migrated. When it continues, it refutes the suspicion.
    ///
    /// A longer time would cause fewer false alarms, but birds of a silent host would be down for
    /// longer. With the default, all nests usually learn about a silent host after six or seven
    /// seconds. It takes up to fifteen if, by chance, none pings the host for a while. A killed
    /// process is detected sooner, because its address refuses connections.
    pub suspect_for: Duration,
    /// Scales the suspicion timeout in large flocks. The timeout is this value times
    /// `log10(nests)`, but at least [`suspect_for`](Self::suspect_for). With the defaults, only
    /// flocks of about 225 nests or more get a longer timeout.
    pub suspect_for_tenfold: Duration,
    /// How many times each membership update is passed on. The SWIM library, foca, defaults to 10.
    /// That is too few: in a flock of a hundred, some nests then miss updates when frames are
    /// delayed.
    pub transmissions: u8,
    /// How often a nest announces itself to another one, which answers with all members that it
    /// knows. So a nest learns about members whose updates it missed.
    pub announce_every: Duration,
    /// Stretches the interval between announcements in large flocks: the interval is at least this
    /// value times the number of members. Each answer lists all members, so this keeps the traffic
    /// at two hundred bytes a second in a flock of any size.
    pub announce_for_each: Duration,
    /// A nest gets a new SWIM identity if it was wrongly declared dead. When a peer still addresses
    /// the old identity, the nest announces the new one to that peer. This is the minimum interval
    /// between such announcements.
    pub introduce_every: Duration,
}

impl Default for SwimConfig {
    fn default() -> Self {
        Self {
            ping_every: Duration::from_millis(500),
            ping_for: Duration::from_millis(200),
            suspect_for: Duration::from_millis(4700),
            suspect_for_tenfold: Duration::from_secs(2),
            transmissions: 20,
            announce_every: Duration::from_secs(5),
            announce_for_each: Duration::from_millis(150),
            introduce_every: Duration::from_millis(500),
        }
    }
}

/// Settings of the registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegistryConfig {
    /// How many operations the log keeps, of all nests together. A peer that lacks older operations
    /// must compare registries instead. The default takes 10 MiB at most, and lasts for a minute at
    /// a thousand operations a second.
    pub log_len: usize,
    /// Approximate maximum bytes per batch of operations when a peer is catching up. The peer
    /// requests the remaining operations afterwards. Applying a batch blocks the peer's core, for
    /// about three milliseconds per 256 KiB.
    pub delta_bytes: usize,
    /// Approximate maximum bytes per batch when this nest sends its own operations. One batch
    /// should hold all new operations, because a user's request isn't answered until its operation
    /// is replicated. Must stay well below the frame limit of 16 MiB.
    pub own_delta_bytes: usize,
    /// Approximate maximum bytes per message during a registry comparison. With the default,
    /// applying one message of records takes at most a millisecond. One message of digests covers
    /// six thousand ranges of name hashes.
    pub message_bytes: usize,
    /// Approximate maximum bytes of the answer to one request of a registry comparison. At most one
    /// answer is sent per round trip, so this determines the throughput: a million names take five
    /// seconds at a round trip of 50 milliseconds.
    pub window_bytes: usize,
    /// If two registries differ in a range of name hashes, the range is split into this many parts.
    /// More parts take fewer round trips, fewer parts take fewer bytes. With 16, ten different
    /// names in a million are found in five round trips and 7 KB.
    pub fan_out: u32,
    /// A range of name hashes with at most this many records is compared record by record instead
    /// of being split again. That saves a round trip at little extra cost: listing 64 record IDs
    /// takes 250 bytes, while splitting into 16 digests takes 160 bytes.
    pub leaf_records: u32,
    /// During a registry comparison, this nest fetches a whole hash range if the peer has far more
    /// records in it: at least `far_more` times as many as this nest. That saves round trips, but
    /// also transfers records that this nest already has.
    pub far_more: u64,
}

impl Default for RegistryConfig {
    fn default() -> Self {
        Self {
            log_len: 65_536,
            delta_bytes: 256 * 1024,
            own_delta_bytes: 8 * 1024 * 1024,
            message_bytes: 64 * 1024,
            window_bytes: 1024 * 1024,
            fan_out: 16,
            leaf_records: 64,
            far_more: 8,
        }
    }
}
