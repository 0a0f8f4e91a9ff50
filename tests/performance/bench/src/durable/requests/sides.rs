//! Lets Flock and SQL take turns, and compares their figures.

use anyhow::Result;

use crate::figures::{Figures, median};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Flock,
    Sql,
}

/// Returns the result of Flock and that of SQL for each round.
pub(super) async fn in_turns<T>(
    rounds: usize,
    run: impl AsyncFn(Side) -> Result<T>,
) -> Result<Vec<(T, T)>> {
    let mut pairs = Vec::new();
    for _ in 0..rounds {
        pairs.push((run(Side::Flock).await?, run(Side::Sql).await?));
    }
    Ok(pairs)
}

pub(super) fn compare<T>(
    figures: &mut Figures,
    title: &str,
    pairs: &[(T, T)],
    figure: impl Fn(&T) -> f64,
) {
    figures.show(title, median(pairs, |(flock, _)| figure(flock)));
    figures
        .show(&format!("{title} ÷ SQL"), median(pairs, |(flock, sql)| figure(flock) / figure(sql)));
}
