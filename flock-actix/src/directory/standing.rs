//! Whether the nests that already ran on this nest's store have accepted it.
//!
//! A nest with a wrong key founds a flock of its own, because a row in the table may be a dead nest's.
//! It must not become ready, or a rolling deploy would go on to replace the nests that work. A refusal
//! is mutual, so what tells the two sides apart is who was there first.
//!
//! A nest is *accepted* once an accepted nest of its store has let it in, or if none of the nests
//! in its first reading refuses it. That is final.

use std::time::Duration;

use tokio::time::Instant;

use crate::collections::SortedMap;

/// How long a nest still counts without a fresh row. After an outage of the store, all rows are old.
const UNLISTED_FOR: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) enum Standing {
    /// The table hasn't been read yet.
    #[default]
    Unknown,
    /// Holds the nests that have a say, by address.
    Starting(SortedMap<String, Other>),
    /// An accepted nest has let this one in, or no nest refuses it. This is final.
    Accepted,
}

#[derive(Debug, Default)]
pub(crate) struct Other {
    answer: Option<Answer>,
    unlisted_since: Option<Instant>,
}

/// What a handshake has shown.
#[derive(Debug)]
pub(crate) enum Answer {
    /// A nest of this store that is accepted itself has let this one in.
    Accepts,
    Refuses(String),
    /// The nest there is starting too, or no nest of this flock and store is there.
    NoObjection,
    /// Nothing is known, so an earlier answer stands.
    Silence,
}

impl Standing {
    pub(crate) const fn is_accepted(&self) -> bool {
        matches!(self, Self::Accepted)
    }

    /// The addresses of the nests that keep this one out, each with the reason.
    pub(crate) fn refusals(&self) -> Vec<(String, String)> {
        let Self::Starting(others) = self else { return Vec::new() };
        let refusals = others.iter().filter_map(|(address, other)| match &other.answer {
            Some(Answer::Refuses(why)) => Some((address.clone(), why.clone())),
            _ => None,
        });
        refusals.collect()
    }

    /// Takes the addresses in the fresh rows of a reading.
    pub(super) fn on_listing(&mut self, addresses: &[String], now: Instant) {
        // While this nest is refused, later nests count too: they may replace those that refuse it.
        let adds = matches!(self, Self::Unknown) || !self.refusals().is_empty();
        if matches!(self, Self::Unknown) {
            *self = Self::Starting(SortedMap::new());
        }
        let Self::Starting(others) = self else { return };
        for address in addresses.iter().filter(|_| adds) {
            others.entry(address.clone()).or_default();
        }
        others.retain(|address, Other { unlisted_since, .. }| {
            *unlisted_since = (!addresses.contains(address)).then(|| unlisted_since.unwrap_or(now));
            unlisted_since.is_none_or(|since| now < since + UNLISTED_FOR)
        });
        self.settle();
    }

    pub(crate) fn on_answer(&mut self, address: &str, answer: Answer) {
        let Self::Starting(others) = self else { return };
        match (answer, others.get_mut(address)) {
            (Answer::Accepts, _) => *self = Self::Accepted,
            (Answer::Silence, Some(other)) => _ = other.answer.get_or_insert(Answer::Silence),
            (answer, Some(other)) => other.answer = Some(answer),
            // A nest that dials this one is never dialled in turn, so its row mustn't be awaited.
            (Answer::NoObjection, None) => {
                let other = Other { answer: Some(Answer::NoObjection), unlisted_since: None };
                others.insert(address.to_owned(), other);
            }
            (_, None) => {}
        }
        self.settle();
    }

    fn settle(&mut self) {
        let lets_in =
            |other: &Other| matches!(other.answer, Some(Answer::NoObjection | Answer::Silence));
        if matches!(self, Self::Starting(others) if others.values().all(lets_in)) {
            *self = Self::Accepted;
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::directory::standing::*;

    #[test]
    fn a_refusal_outlasts_a_timeout_and_an_outage_of_the_store_but_not_its_nest() {
        let (mut standing, listed, start) = (Standing::default(), ["a:1".into()], Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        standing.on_listing(&listed, at(0));
        standing.on_answer("a:1", Answer::Refuses("a wrong key".into()));
        standing.on_answer("a:1", Answer::Silence);
        standing.on_listing(&[], at(60));
        standing.on_listing(&listed, at(62));
        standing.on_listing(&[], at(64));
        assert_eq!(standing.refusals().len(), 1);
        standing.on_listing(&[], at(68));
        assert!(standing.is_accepted());
    }
}
