//! Lists the failing work of the whole flock.

use flock_proto::BirdName;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::base::collections::{SortedMap, sort_by};
use crate::base::documents::work::{Failing, FailingBirds};
use crate::durable::failing::{Awaited, FailingWork};
use crate::durable::inbox::operators::LISTED;
use crate::durable::outbox::operators as outbox;
use crate::engine::flock::Flock;
use crate::ops::inspector::{Inspector, Query};

/// How much work a nest lists, and how much the whole flock does.
const MAX_OF_NEST: usize = 500;
const MAX_LISTED: usize = 1000;

/// The failing work that one nest knows of.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FailingSummary {
    /// For each durable species of the nest: its birds with failing jobs, reminders or returns.
    pub(crate) birds: SortedMap<String, usize>,
    pub(crate) work: Vec<FailingWork>,
    has_more: bool,
}

impl FailingSummary {
    pub(super) fn of(flock: &Flock) -> Self {
        let Some(storage) = flock.storage() else { return Self::default() };
        let durable = flock.plane().all_species().filter(|species| species.rules.durable);
        let mut summary = Self {
            birds: durable.map(|species| (species.name.into(), 0)).collect(),
            ..Self::default()
        };
        for (species, found) in storage.failing.each(|species, found| (species, found.clone())) {
            let mut listed: Vec<&BirdName> = found.work.iter().map(|work| &work.bird).collect();
            sort_by(&mut listed, Ord::cmp);
            listed.dedup();
            summary.has_more |= listed.len() < found.birds;
            summary.birds.insert(species.into(), found.birds);
            summary.work.extend(found.work);
        }
        summary.work.extend(outbox::stalls(storage).into_iter().map(outbox::as_work));
        summary.has_more |= summary.work.len() > MAX_OF_NEST;
        summary.work.truncate(MAX_OF_NEST);
        summary
    }
}

/// Adds which actions would change a piece of work, given what it waits for.
fn with_remedies(mut work: Value, awaited: Option<&Awaited>) -> Value {
    if let Some(fields) = work.as_object_mut() {
        fields.insert("can_retry".into(), matches!(awaited, None | Some(Awaited::Repeat)).into());
        let can_drop = !matches!(awaited, Some(Awaited::Bird | Awaited::Resume));
        fields.insert("can_drop".into(), can_drop.into());
    }
    work
}

impl Inspector {
    /// Sums up the failing work of all nests. Also returns the nests that haven't answered.
    pub(crate) async fn gather_failing(&self) -> (FailingSummary, Vec<String>) {
        let (view, mut all, mut silent) =
            (self.flock.plane().view(), FailingSummary::default(), Vec::new());
        for (nest, summary) in self.ask_all::<FailingSummary>(&view, |_| Query::Failing).await {
            let Ok(FailingSummary { birds, work, has_more }) = summary else {
                silent.push(nest.name.to_string());
                continue;
            };
            for (species, count) in birds {
                let sum = all.birds.entry(species).or_default();
                *sum = sum.saturating_add(count);
            }
            all.work.extend(work);
            all.has_more |= has_more;
        }
        (all, silent)
    }

    /// The answer to `/api/failing`.
    pub(crate) async fn failing(&self) -> Value {
        let (FailingSummary { mut birds, mut work, has_more }, silent) =
            self.gather_failing().await;
        birds.retain(|_, count| *count > 0);
        sort_by(&mut work, |a, b| (a.since_ms, &a.bird, &a.id).cmp(&(b.since_ms, &b.bird, &b.id)));
        // While the members change, two nests may have found the same row.
        work.dedup_by(|a, b| (&a.bird, a.kind, &a.id) == (&b.bird, b.kind, &b.id));
        // Errors are ignored, because a failing store is reported as a separate problem.
        let rows: Vec<Value> = self.ask_store(Query::FailingRows).await.unwrap_or_default();
        let more = has_more || work.len() > MAX_LISTED || rows.len() >= LISTED;
        // Both actions change a row of the inbox, whatever it waits for.
        let rows = rows.into_iter().map(|row| with_remedies(row, None));
        let work = work
            .iter()
            .take(MAX_LISTED)
            .map(|work| with_remedies(json!(work), work.waits_for.as_ref()));
        let work = work.chain(rows).collect();
        let species = birds.into_iter().map(|(name, birds)| FailingBirds { name, birds }).collect();
        json!(Failing { species, work, more, silent })
    }
}

#[cfg(test)]
mod tests {
    use crate::ops::inspector::failing::*;

    #[test]
    fn a_parked_message_is_offered_neither_a_retry_nor_a_drop() {
        let offered = with_remedies(json!({}), Some(&Awaited::Resume));
        assert_eq!(offered, json!({ "can_retry": false, "can_drop": false }));
    }

    #[test]
    fn what_work_waits_for_keeps_its_spelling() {
        for (awaited, text) in [
            (Awaited::Bird, "its bird"),
            (Awaited::NextBird, "the next bird of this name"),
            (Awaited::Slot, "a slot"),
            (Awaited::Attempt, "the attempt that runs"),
            (Awaited::Repeat, "a few seconds"),
            (Awaited::Drop, "`flockctl drop`"),
            (Awaited::Resume, "`flockctl resume`"),
            (Awaited::Operator, "an operator"),
            (Awaited::Other("the tide".into()), "the tide"),
        ] {
            assert_eq!(json!(awaited), text);
            assert_eq!(serde_json::from_value(json!(text)).ok(), Some(awaited));
        }
    }
}
