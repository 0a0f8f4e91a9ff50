//! The addresses through which a nest finds its flock.

use crate::api::builder::Builder;
use crate::error::StartError;
use crate::runtime::sockets::address::fault;

impl Builder {
    /// Sets the addresses (`host:port`) through which this nest finds its flock. Give every nest of
    /// a deployment the same list: a nest skips its own address, and the first nest to start founds
    /// the flock.
    ///
    /// Host names are resolved again for each dial. Empty strings are ignored, because splitting an
    /// empty comma-separated list yields `""`. Any other text that isn't `host:port` makes
    /// [`join`](Self::join) fail with [`StartError::BadSeed`].
    pub fn seeds<S: Into<String>>(mut self, seeds: impl IntoIterator<Item = S>) -> Self {
        self.chosen.seeds.get_or_insert_default().extend(seeds.into_iter().map(Into::into));
        self
    }

    /// Makes [`join`](Self::join) fail with [`StartError::NotJoined`] if no seed accepts this nest
    /// within [`form_after`](Self::form_after). Without this setting the nest would found a flock
    /// alone.
    ///
    /// Use it for nests that are added to a running flock, and for tools that connect to one. Nests
    /// that start at the same moment and reach each other can still form a new flock together.
    pub const fn join_only(mut self) -> Self {
        self.chosen.join_only = Some(true);
        self
    }

    /// Removes empty seeds, and rejects those that aren't `host:port`.
    pub(super) fn check_seeds(&mut self) -> Result<(), StartError> {
        let seeds = self.chosen.seeds.get_or_insert_default();
        seeds.iter_mut().for_each(|seed| *seed = seed.trim().to_owned());
        seeds.retain(|seed| !seed.is_empty());
        let bad = seeds.iter().find_map(|seed| Some((seed.clone(), fault(seed)?)));
        bad.map_or(Ok(()), |(seed, why)| Err(StartError::BadSeed { seed, why }))
    }
}

#[cfg(test)]
mod tests {
    use crate::api::builder::seeds::*;

    #[test]
    fn a_list_that_is_empty_or_has_blanks_around_its_entries_is_read_as_meant() {
        let seeds = |list: &str| {
            let mut nest = Builder::new("canaries").seeds(list.split(','));
            nest.check_seeds().map(|()| nest.chosen.seeds.unwrap())
        };
        assert_eq!(seeds("").unwrap(), Vec::<String>::new());
        assert_eq!(seeds(" a:1, b:2\n,").unwrap(), ["a:1", "b:2"]);
        assert!(matches!(seeds("a:1,b"), Err(StartError::BadSeed { seed, .. }) if seed == "b"));
    }
}
