//! Finds a default or an upgrade that varies, by reading a stored value again.
//!
//! A random value differs at once. A time may differ only a second later, so the check ends by reading a few
//! samples a third time.

use std::time::Duration;

use flock_proto::BirdName;
use tokio::time::{Instant, sleep_until};

use crate::base::codec::Supplied;
use crate::base::collections::SortedMap;
use crate::ops::check::report::{SpeciesReport, Verdict};

const CLOCK_TICK: Duration = Duration::from_secs(1);

/// The most samples that are kept for each kind of value of a species.
const MAX_SAMPLES: usize = 16;

/// A stored value to which a default or an upgrade has added something, with a function that reads it again.
pub(super) struct Rereading<'a> {
    pub(super) what: String,
    pub(super) added_by: AddedBy,
    pub(super) first: Supplied,
    pub(super) read: Box<dyn Fn() -> Option<Supplied> + Send + 'a>,
}

#[derive(Clone, Copy)]
pub(super) enum AddedBy {
    Default,
    Upgrade,
}

/// The `what` and the `why` of a finding.
pub(super) type Variation = (String, &'static str);

type Sample<'a> = (BirdName, Rereading<'a>);

/// The values that are read again at the end.
#[derive(Default)]
pub(super) struct Samples<'a> {
    /// By the species' name and the kind of value.
    kinds: SortedMap<(String, String), Vec<Sample<'a>>>,
    last_taken: Option<Instant>,
}

impl Rereading<'_> {
    pub(super) fn variation(&self) -> Option<Variation> {
        let again = (self.read)()?;
        let field = self.first.difference(&again)?;
        let what = &self.what;
        Some(match self.added_by {
            AddedBy::Default => (
                if field.is_empty() {
                    format!("a default in {what}")
                } else {
                    format!("the default of `{field}` in {what}")
                },
                "each reading gives another value, so it changes at each wake, and a row differs from \
                 its bird. Make the field an `Option` without that default, and let `hatch` or a method \
                 set it",
            ),
            AddedBy::Upgrade => (
                format!("{what}, after the upgrade"),
                "each reading gives another value. `upgrade` and the old type's defaults must not use the \
                 time or randomness. Upgrade to an `Option` that is `None`, and let `hatch` or a method \
                 set it",
            ),
        })
    }
}

impl<'a> Samples<'a> {
    /// Keeps the value as a sample, unless an earlier sample had the same fields added.
    pub(super) fn offer(&mut self, species: &str, bird: &BirdName, value: Rereading<'a>) {
        let samples = self.kinds.entry((species.into(), value.what.clone())).or_default();
        let is_new = !samples.iter().any(|(_, sample)| sample.first.has_same_fields(&value.first));
        if is_new && samples.len() < MAX_SAMPLES {
            samples.push((bird.clone(), value));
            self.last_taken = Some(Instant::now());
        }
    }

    pub(super) async fn read_later(self, reports: &mut [SpeciesReport]) {
        let Some(last_taken) = self.last_taken else { return };
        sleep_until(last_taken + CLOCK_TICK).await;
        for report in reports {
            let kinds = self.kinds.iter().filter(|((species, _), _)| *species == report.name);
            for (bird, sample) in kinds.flat_map(|(_, samples)| samples).collect::<Vec<_>>() {
                let Some((what, why)) = sample.variation() else { continue };
                if !report.names(Verdict::Varying, bird) {
                    report.count_bird(Verdict::Varying);
                }
                report.add(Verdict::Varying, &what, bird, Box::new(|| why.into()));
            }
        }
    }
}
