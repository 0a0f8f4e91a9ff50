//! Collects figures with their targets, and turns them into a [`Report`].

use std::collections::BTreeMap;

use crate::calls::meter::{self, round};
use crate::{Report, thousands};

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
