//! Step 4 of the tour: a partition splits the flock in two. Each side runs all birds until the
//! partition heals.
//!
//! Both sides still reach the store, so two instances of each ticker write one row. The store
//! refuses the instance that is behind. That instance hatches again from the row, and its call is
//! repeated. So the two sides never get the same position.

use std::collections::BTreeSet;
use std::time::Instant;

use futures_util::future::{try_join, try_join_all};

use super::{Answers, NESTS, PATIENCE, Stage, each};
use crate::calls::Action;
use crate::census::settle;
use crate::figures::Partition;
use crate::progress::thousands;
use crate::protocol::Command;

const SIDE_A: [&str; 1] = ["nest-3"];
const SIDE_B: [&str; 2] = ["nest-1", "nest-2"];

/// Partitions the flock and calls all birds on both sides. Then heals the partition, and waits
/// until each bird is back to one instance.
pub async fn play(stage: &mut Stage) -> anyhow::Result<Partition> {
    let mut twins = BTreeSet::new();
    stage.show.act("4 partition", "nest-3 is cut off from nest-1 and nest-2");
    cut(stage).await?;
    let (from_a, from_b) = apart(stage, &mut twins).await?;
    let (side_a, side_b) = (from_a.positions.len(), from_b.positions.len());
    let (a, b) = (thousands(side_a), thousands(side_b));
    stage.show.act("", &format!("{a} tickers answered on nest-3, {b} on the other side"));
    compare(stage, &from_a, from_b);
    stage.pause(8, "heal the partition").await;
    stage.show.now("healing");
    let healed_at = Instant::now();
    try_join_all(stage.nests.iter().map(|nest| nest.done(Command::Heal))).await?;
    // Ignore `settled.doubled`. It lists the duplicates seen during the wait, and those are
    // expected: when the partition heals, each bird still runs on both sides. Only duplicates that
    // remain after the flock has settled count as failures.
    let settled = settle(&stage.all(), &stage.names, PATIENCE).await?;
    let seconds = healed_at.elapsed().as_secs_f64();
    stage.complain(settled.missing);
    stage.homes = settled.homes;
    twins.extend(crate::census::doubled(&stage.all()).await?);
    let answers = stage.call(&NESTS, Action::Call).await?;
    stage.complain(answers.complaint("after the heal"));
    let after_heal = answers.positions.len();
    let partition = Partition { side_a, side_b, after_heal, doubled: twins.len() };
    let line = format!(
        "healed in {seconds:.1} s: {} answered, {} doubled",
        thousands(after_heal),
        partition.doubled,
    );
    stage.show.act("", &line);
    Ok(partition)
}

async fn cut(stage: &Stage) -> anyhow::Result<()> {
    let cuts = stage.nests.iter().map(|nest| {
        let others: &[&str] = if SIDE_A.contains(&nest.name.as_str()) { &SIDE_B } else { &SIDE_A };
        nest.done(Command::Cut(others.iter().map(ToString::to_string).collect()))
    });
    try_join_all(cuts).await.map(drop)
}

/// Waits until each side runs all birds by itself, then calls them. Returns the answers of side A
/// and of side B.
async fn apart(
    stage: &mut Stage,
    twins: &mut BTreeSet<String>,
) -> anyhow::Result<(Answers, Answers)> {
    let (a, b) = (stage.side(&SIDE_A), stage.side(&SIDE_B));
    let names = &stage.names;
    stage.show.now("waiting until each side notices the cut and starts the missing tickers");
    let (rest_a, rest_b) =
        try_join(settle(&a, names, PATIENCE), settle(&b, names, PATIENCE)).await?;
    stage.show.now("calling all birds on both sides");
    let action = Action::CallUntil(PATIENCE);
    let (from_a, from_b) = try_join(each(&a, names, action), each(&b, names, action)).await?;
    for (rest, answers, side) in [(rest_a, &from_a, "side a"), (rest_b, &from_b, "side b")] {
        twins.extend(rest.doubled);
        stage.complain(rest.missing.map(|missing| format!("{side}: {missing}")));
        stage.complain(answers.complaint(side));
    }
    Ok((from_a, from_b))
}

/// Checks that each ticker gave the two sides different positions, and that both are new.
fn compare(stage: &mut Stage, from_a: &Answers, from_b: Answers) {
    let (mut earlier, mut later, mut same) = (from_b.clone(), from_b, 0);
    for (name, &a) in &from_a.positions {
        let b = earlier.positions.get(name).copied();
        earlier.positions.insert(name.clone(), b.map_or(a, |b| a.min(b)));
        later.positions.extend(b.map(|b| (name.clone(), a.max(b))));
        same += usize::from(b == Some(a));
    }
    later.positions.retain(|name, _| from_a.positions.contains_key(name));
    stage.acknowledge(&earlier);
    stage.acknowledge(&later);
    stage.show.act("", &format!("both sides share the store: {same} prices were sent twice"));
}
