//! Turns the rounds of a scene into figures.

use super::scenes::Scene;
use crate::calls::meter::{self, Measured};
use crate::figures::{Figures, median};

/// The rounds of one contender in one scene.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) name: String,
    pub(super) is_flock: bool,
    pub(super) rounds: Vec<Measured>,
}

/// Adds the figures of a scene. All ratios refer to the first row, which is Flock's.
pub(super) fn add(figures: &mut Figures, scene: &Scene, rows: &[Row]) {
    let Some(flock) = rows.first() else { return };
    for (at, row) in rows.iter().enumerate().filter(|(_, row)| !row.rounds.is_empty()) {
        figures.heading = format!("{}, {}: ", scene.name, row.name);
        figures.show("per second", median(&row.rounds, |round| round.rate));
        figures.show("CPU µs each", median(&row.rounds, |round| round.cpu_us));
        if !scene.casts {
            figures.show("p50, µs", median(&row.rounds, |round| round.us.p50));
            figures.show("p99, µs", median(&row.rounds, |round| round.us.p99));
            figures.show("p99.9, µs", median(&row.rounds, |round| round.us.p999));
        }
        if at > 0 {
            figures.show("flock ÷ this", ratio(flock, row));
        }
        let failed = row.rounds.iter().map(|round| round.failed).sum::<u64>() as f64;
        if row.is_flock {
            figures.at_most("failed or lost", failed, 0.0);
        } else if failed > 0.0 {
            figures.show("failed or lost", failed);
        }
    }
    let others = rows.iter().filter(|row| !row.is_flock && !row.rounds.is_empty());
    let least = others.map(|other| ratio(flock, other)).min_by(f64::total_cmp);
    figures.heading = format!("{}: ", scene.name);
    figures.rate_ratio("flock ÷ the fastest other", least.unwrap_or(0.0), scene.reference);
}

/// The median of each round's ratio of rates, in which changes of the machine's speed cancel out.
pub(super) fn ratio(flock: &Row, other: &Row) -> f64 {
    let rounds = flock.rounds.iter().zip(&other.rounds);
    meter::median(rounds.map(|(flock, other)| flock.rate / other.rate))
}
