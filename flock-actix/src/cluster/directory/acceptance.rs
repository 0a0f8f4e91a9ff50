//! Whether the nests that already ran on this nest's store have accepted it.
//!
//! A nest with a wrong key founds a flock of its own, because a row in the table may be a dead nest's.
//! It must not become ready, or a rolling deploy would go on to replace the nests that work. A refusal
//! is mutual, so what tells the two sides apart is who was there first.
//!
//! A nest counts as accepted in either of two cases, and then stays so:
//!
//! - A nest of its store that is itself accepted has opened a link with it.
//! - None of the nests that it found in its first reading of the table refuses it.

use std::time::Duration;

use tokio::time::Instant;

use crate::base::collections::SortedMap;

/// How long a nest still counts without a fresh row. After an outage of the store, all rows are old.
const UNLISTED_FOR: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) enum Acceptance {
    /// The table hasn't been read yet.
    #[default]
    Unknown,
    /// Holds the nests whose refusal would keep this one from being accepted, by address.
    Starting(SortedMap<String, ListedPeer>),
    /// An accepted nest has let this one in, or no nest refuses it. This is final.
    Accepted,
}

#[derive(Debug, Default)]
pub(crate) struct ListedPeer {
    answer: Option<HandshakeOutcome>,
    unlisted_since: Option<Instant>,
}

/// What a handshake has shown.
#[derive(Debug)]
pub(crate) enum HandshakeOutcome {
    /// A nest of this store that is accepted itself has let this one in.
    Accepts,
    Refuses(String),
    /// The nest there is starting too, or no nest of this flock and store is there.
    NoObjection,
    /// Nothing is known, so an earlier answer stands.
    Silence,
}

impl Acceptance {
    pub(crate) const fn is_accepted(&self) -> bool {
        matches!(self, Self::Accepted)
    }

    /// The addresses of the nests that keep this one out, each with the reason.
    pub(crate) fn refusals(&self) -> Vec<(String, String)> {
        let Self::Starting(others) = self else { return Vec::new() };
        let refusals = others.iter().filter_map(|(address, other)| match &other.answer {
            Some(HandshakeOutcome::Refuses(why)) => Some((address.clone(), why.clone())),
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
        others.retain(|address, ListedPeer { unlisted_since, .. }| {
            *unlisted_since = (!addresses.contains(address)).then(|| unlisted_since.unwrap_or(now));
            unlisted_since.is_none_or(|since| now < since + UNLISTED_FOR)
        });
        self.accept_if_unopposed();
    }

    pub(crate) fn on_answer(&mut self, address: &str, answer: HandshakeOutcome) {
        let Self::Starting(others) = self else { return };
        match (answer, others.get_mut(address)) {
            (HandshakeOutcome::Accepts, _) => *self = Self::Accepted,
            (HandshakeOutcome::Silence, Some(other)) => {
                _ = other.answer.get_or_insert(HandshakeOutcome::Silence)
            }
            (answer, Some(other)) => other.answer = Some(answer),
            // Remember the answer although the nest's row hasn't been read yet. A nest that has dialled this one is
            // never dialled back, so no other answer would come.
            (HandshakeOutcome::NoObjection, None) => {
                let other = ListedPeer {
                    answer: Some(HandshakeOutcome::NoObjection),
                    unlisted_since: None,
                };
                others.insert(address.to_owned(), other);
            }
            (_, None) => {}
        }
        self.accept_if_unopposed();
    }

    fn accept_if_unopposed(&mut self) {
        let lets_in = |other: &ListedPeer| {
            matches!(other.answer, Some(HandshakeOutcome::NoObjection | HandshakeOutcome::Silence))
        };
        if matches!(self, Self::Starting(others) if others.values().all(lets_in)) {
            *self = Self::Accepted;
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::directory::acceptance::*;

    #[test]
    fn a_refusal_outlasts_a_timeout_and_an_outage_of_the_store_but_not_its_nest() {
        let (mut acceptance, listed, start) =
            (Acceptance::default(), ["a:1".into()], Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        acceptance.on_listing(&listed, at(0));
        acceptance.on_answer("a:1", HandshakeOutcome::Refuses("a wrong key".into()));
        acceptance.on_answer("a:1", HandshakeOutcome::Silence);
        acceptance.on_listing(&[], at(60));
        acceptance.on_listing(&listed, at(62));
        acceptance.on_listing(&[], at(64));
        assert_eq!(acceptance.refusals().len(), 1);
        acceptance.on_listing(&[], at(68));
        assert!(acceptance.is_accepted());
    }
}
