//! What the tour measures, and what Flock promises for each figure.

use std::collections::BTreeMap;

use serde::Serialize;

/// After a nest is killed, all birds must answer again within this time.
const RECOVERY_MS: u64 = 3_000;

/// All figures, in the order of the tour's steps. With `--json` they are printed with these field
/// names.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Figures {
    /// Number of nests at the start.
    pub nests: usize,
    /// Number of birds.
    pub birds: usize,
    /// Time from the first start request until all birds have started.
    pub started_ms: u64,
    /// Birds that answered the first call.
    pub calls_ok: usize,
    /// Each nest's share of the birds, from 0 to 1.
    pub share: BTreeMap<String, f64>,
    /// Results of killing a nest.
    pub kill: Kill,
    /// Results of starting the killed nest again.
    pub join: Join,
    /// Results of partitioning the flock and then healing the partition.
    pub partition: Partition,
    /// Results of killing all nests and starting them again.
    pub restart: Restart,
}

/// Results of killing a nest.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Kill {
    /// Time from the SIGKILL until every bird had answered a new call.
    pub recovered_ms: u64,
    /// Birds that don't answer at the end of the step.
    pub lost: usize,
    /// Birds that ran on two nests at the same time.
    pub doubled: usize,
    /// Birds of the killed nest that lost no progress: they resumed at or after their last
    /// acknowledged position in the price stream.
    pub resumed: usize,
    /// Number of birds that the killed nest ran.
    #[serde(skip)]
    pub orphaned: usize,
}

/// Results of a nest joining.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Join {
    /// Birds that moved to a different nest.
    pub moved: usize,
    /// Birds that moved, but not to the nest that joined.
    pub moved_between_old_nests: usize,
    /// Birds that don't answer at the end of the step.
    pub lost: usize,
    /// Birds that ran on two nests at the same time.
    pub doubled: usize,
}

/// Results of partitioning the flock and then healing the partition.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Partition {
    /// Birds that answered on the smaller side of the partition.
    pub side_a: usize,
    /// Birds that answered on the larger side of the partition.
    pub side_b: usize,
    /// Birds that answered after the partition healed.
    pub after_heal: usize,
    /// Birds that ran twice on one side of the partition, or still ran twice after it healed.
    pub doubled: usize,
}

/// Results of killing all nests and starting them again.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Restart {
    /// Time from the SIGKILL until every bird had answered a new call.
    pub recovered_ms: u64,
    /// Birds that don't answer at the end of the step.
    pub lost: usize,
    /// Birds that ran on two nests at the same time.
    pub doubled: usize,
    /// Birds whose first answer came after their last acknowledged position.
    pub resumed: usize,
}

impl Figures {
    /// The promises that weren't kept, each as one line of text.
    pub fn broken_promises(&self) -> Vec<String> {
        let Self { kill, join, partition, restart, birds, .. } = self;
        let shares: f64 = self.share.values().sum();
        // With only a few birds, the hash ring may assign none to the new nest. So a small flock
        // passes even if no bird moved.
        let moved_to_newcomer = join.moved > 0 || *birds < 30;
        let promises = [
            (self.calls_ok == *birds, "not every ticker answered its first call"),
            (self.share.len() == self.nests, "not every nest has a share"),
            ((shares - 1.0).abs() < 0.001, "the shares don't add up to one"),
            (kill.recovered_ms <= RECOVERY_MS, "the recovery took longer than 3 s"),
            (kill.lost == 0, "tickers were lost with the killed nest"),
            (kill.doubled == 0, "tickers ran on two nests after the kill"),
            (kill.resumed == kill.orphaned, "tickers of the killed nest lost their position"),
            (moved_to_newcomer, "no ticker moved to the nest that joined"),
            (join.moved_between_old_nests == 0, "tickers moved between the other nests"),
            (join.lost == 0, "tickers were lost in the join"),
            (join.doubled == 0, "tickers ran on two nests during the join"),
            (partition.side_a == *birds, "tickers didn't answer on the smaller side of the cut"),
            (partition.side_b == *birds, "tickers didn't answer on the larger side of the cut"),
            (partition.after_heal == *birds, "tickers didn't answer after the heal"),
            (partition.doubled == 0, "tickers ran on two nests of one side, or after the heal"),
            (restart.lost == 0, "tickers were lost in the restart of all nests"),
            (restart.doubled == 0, "tickers ran on two nests after the restart"),
            (restart.resumed == *birds, "tickers lost their position in the restart"),
        ];
        promises.iter().filter(|(kept, _)| !kept).map(|(_, what)| (*what).into()).collect()
    }
}
