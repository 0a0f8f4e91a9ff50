//! How a nest finds its flock: the addresses of its seeds, and how long it waits.

use std::time::Duration;

use crate::api::builder::Builder;
use crate::base::error::StartError;
use crate::base::runtime::sockets::address::fault;

/// # Finding the flock
impl Builder {
    /// Sets the addresses (`host:port`) through which this nest finds its flock. Give every nest of
    /// a deployment the same list: a nest skips its own address, and the first nest to start founds
    /// the flock.
    ///
    /// Without a store, a nest founds a flock alone only if it is among its seeds: see
    /// [`join`](Self::join).
    ///
    /// Host names are resolved again for each dial. Empty strings are ignored, because splitting an
    /// empty comma-separated list yields `""`. Any other text that isn't `host:port` makes
    /// [`join`](Self::join) fail with [`StartError::BadSeed`].
    pub fn seeds<S: Into<String>>(mut self, seeds: impl IntoIterator<Item = S>) -> Self {
        self.chosen.seeds.get_or_insert_default().extend(seeds.into_iter().map(Into::into));
        self
    }

    /// Makes [`join`](Self::join) fail with [`StartError::NotJoined`] instead of founding a flock, if no seed accepts
    /// this nest in time. That time is [`form_after`](Self::form_after) if you set it. Otherwise it is 60 s without a
    /// store, and 2 s with one.
    ///
    /// Use it for nests that are added to a running flock, and for tools that connect to one. Nests
    /// that start at the same moment and reach each other can still form a new flock together.
    pub const fn join_only(mut self) -> Self {
        self.chosen.join_only = Some(true);
        self
    }

    /// Sets how long [`join`](Self::join) looks for an existing flock before it founds a new one.
    /// This replaces all the default waits that `join` describes, and lets a nest found a flock even if
    /// it isn't among its seeds.
    pub const fn form_after(mut self, wait: Duration) -> Self {
        self.chosen.form_after = Some(wait);
        self
    }

    /// Sets how long [`join`](Self::join) waits for this nest's [name](Self::name) to become free.
    /// The name may still belong to a nest that is leaving, or to an unreachable nest that hasn't
    /// been declared dead yet. Default: 60 s.
    ///
    /// If the name belongs to a live nest that isn't leaving, `join` doesn't wait. It fails with
    /// [`StartError::NameTaken`].
    ///
    /// If several new processes have the same name, only one joins, with two exceptions:
    ///
    /// - Processes that reach no common member can both join. When they meet, one continues as a flock of its own until
    ///   you stop it.
    /// - If a duplicate first reaches a joining nest, the running nest of that name may briefly be considered dead. It
    ///   rejoins, and the duplicate fails.
    pub const fn wait_for_name(mut self, wait: Duration) -> Self {
        self.chosen.wait_for_name = Some(wait);
        self
    }

    /// Sets whether this nest reports [ready](crate::watching::Health::ready) while it is the flock's only
    /// member. The setting matters only if the seed list contains other nests. Default: true.
    pub const fn ready_when_alone(mut self, ready: bool) -> Self {
        self.chosen.ready_when_alone = Some(ready);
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
