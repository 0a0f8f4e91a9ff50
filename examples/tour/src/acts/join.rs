//! Step 3 of the tour: the killed nest starts again under its old name.

use std::collections::BTreeMap;

use super::kill::VICTIM;
use super::{NESTS, PATIENCE, Stage};
use crate::calls::Action;
use crate::census::settle;
use crate::figures::Join;
use crate::progress::thousands;

/// Restarts the killed nest, waits for rebalancing, and counts the birds that moved.
pub async fn play(stage: &mut Stage) -> anyhow::Result<Join> {
    let before = std::mem::take(&mut stage.homes);
    stage.show.act("3 join", &format!("{VICTIM} starts again"));
    stage.start_nest(VICTIM).await?;
    stage.add_traffic(&[VICTIM]).await?;
    stage.show.now("waiting until the birds have moved");
    let settled = settle(&stage.all(), &stage.names, PATIENCE).await?;
    stage.complain(settled.missing);
    stage.homes = settled.homes;
    let answers = stage.call(&NESTS, Action::Call).await?;
    stage.complain(answers.complaint("after the join"));
    let moves = moves(&before, &stage.homes);
    let join = Join {
        moved: moves.len(),
        moved_between_old_nests: moves.values().filter(|to| **to != VICTIM).count(),
        lost: stage.names.len() - answers.positions.len(),
        doubled: settled.doubled.len(),
    };
    let line = format!(
        "{} tickers moved to it{}\n{} moved between the other nests\n{} lost, {} doubled",
        thousands(join.moved - join.moved_between_old_nests),
        examples(&moves),
        join.moved_between_old_nests,
        join.lost,
        join.doubled,
    );
    stage.show.act("", &line);
    Ok(join)
}

/// The new nest of each bird that has moved.
pub fn moves<'a>(
    before: &'a BTreeMap<String, String>,
    after: &'a BTreeMap<String, String>,
) -> BTreeMap<&'a str, &'a str> {
    let moved = after.iter().filter(|(name, home)| before.get(*name) != Some(home));
    moved.map(|(name, home)| (name.as_str(), home.as_str())).collect()
}

fn examples(moves: &BTreeMap<&str, &str>) -> String {
    let names: Vec<_> = moves.keys().take(3).copied().collect();
    match (names.len(), moves.len()) {
        (0, _) => String::new(),
        (some, all) if some < all => format!(" ({}, …)", names.join(", ")),
        _ => format!(" ({})", names.join(", ")),
    }
}
