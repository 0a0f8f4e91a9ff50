//! Collects figures with their targets, and turns them into a [`Report`].

use std::collections::BTreeMap;

use crate::calls::meter::{self, round};
use crate::{Report, thousands};

/// A rate below this share of its reference ratio is a regression. Ratios vary by a third between runs.
const LEAST_SHARE: f64 = 0.6;

/// The figures so far, with their targets.
#[derive(Default)]
pub(crate) struct Figures {
    /// Begins the text of each further figure.
    pub(crate) heading: String,
    rows: Vec<(String, f64, Option<Target>)>,
}

/// A target as text, and whether it was met.
pub(crate) type Target = (String, bool);

impl Figures {
    pub(crate) fn show(&mut self, what: &str, figure: f64) {
        self.add(what, figure, None);
    }

    pub(crate) fn at_least(&mut self, what: &str, figure: f64, least: f64) {
        self.add(what, figure, Some((format!("≥ {least}"), figure >= least)));
    }

    pub(crate) fn at_most(&mut self, what: &str, figure: f64, most: f64) {
        self.add(what, figure, Some((format!("≤ {most}"), figure <= most)));
    }

    /// A ratio of rates, which Flock has reached as `reference` on an idle machine.
    pub(crate) fn rate_ratio(&mut self, what: &str, ratio: f64, reference: f64) {
        let least = reference * LEAST_SHARE;
        let must = format!("≥ {least:.2} (reference: {reference})");
        self.add(what, ratio, Some((must, ratio >= least)));
    }

    /// Like [`Self::rate_ratio`], for a ratio of costs, where less is better.
    pub(crate) fn cost_ratio(&mut self, what: &str, ratio: f64, reference: f64) {
        let most = reference / LEAST_SHARE;
        let must = format!("≤ {most:.2} (reference: {reference})");
        self.add(what, ratio, Some((must, ratio <= most)));
    }

    pub(crate) fn add(&mut self, what: &str, figure: f64, target: Option<Target>) {
        self.rows.push((format!("{}{what}", self.heading), figure, target));
    }

    pub(crate) fn into_report(self) -> Report {
        let figures = self.rows.iter().map(|(what, figure, _)| (what, round(*figure)));
        let mut report = Report::new(&figures.collect::<BTreeMap<_, _>>());
        for (what, figure, target) in self.rows {
            let found = if figure >= 1000.0 {
                thousands(figure.round() as u64)
            } else {
                format!("{figure:.3}")
            };
            match target {
                Some((must, is_met)) => report.promise(what, found, must, is_met),
                None => report.row(what, found),
            }
        }
        report
    }
}

/// The median of one figure over all rounds.
pub(crate) fn median<T>(rounds: &[T], figure: impl Fn(&T) -> f64) -> f64 {
    meter::median(rounds.iter().map(figure))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(add: fn(&mut Figures, &str, f64, f64), ratio: f64, reference: f64) -> bool {
        let mut figures = Figures::default();
        add(&mut figures, "Flock ÷ SQL", ratio, reference);
        figures.into_report().is_as_promised()
    }

    #[test]
    fn a_reference_ratio_passes_with_noise_and_fails_after_a_regression() {
        let rates = [3.0, 2.0, 1.5].map(|ratio| passes(Figures::rate_ratio, ratio, 3.0));
        assert_eq!(rates, [true, true, false]);
        let costs = [2.0, 3.0, 4.0].map(|ratio| passes(Figures::cost_ratio, ratio, 2.0));
        assert_eq!(costs, [true, true, false]);
    }
}
