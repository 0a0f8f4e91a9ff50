//! The addresses through which a nest finds its flock.

use std::net::{Ipv6Addr, SocketAddr};

use crate::api::builder::Builder;
use crate::error::StartError;

impl Builder {
    /// Sets the addresses (`host:port`) through which this nest finds its flock. Give every nest of
    /// a deployment the same list: a nest skips its own address, and the first nest to start founds
    /// the flock.
    ///
    /// Host names are resolved again for each dial. Empty strings are ignored, because splitting an
    /// empty comma-separated list yields `""`. Any other text that isn't `host:port` makes
    /// [`join`](Self::join) fail with [`StartError::BadSeed`].
    pub fn seeds<S: Into<String>>(mut self, seeds: impl IntoIterator<Item = S>) -> Self {
        self.seeds.extend(seeds.into_iter().map(Into::into));
        self
    }

    /// Makes [`join`](Self::join) fail with [`StartError::NotJoined`] if no seed accepts this nest
    /// within [`form_after`](Self::form_after). Without this setting the nest would found a flock
    /// alone.
    ///
    /// Use it for nests that are added to a running flock, and for tools that connect to one. Nests
    /// that start at the same moment and reach each other can still form a new flock together.
    pub const fn join_only(mut self) -> Self {
        self.config.founds = false;
        self
    }

    /// Removes empty seeds, and rejects those that aren't `host:port`.
    pub(super) fn check_seeds(&mut self) -> Result<(), StartError> {
        self.seeds.iter_mut().for_each(|seed| *seed = seed.trim().to_owned());
        self.seeds.retain(|seed| !seed.is_empty());
        let bad = self.seeds.iter().find_map(|seed| Some((seed.clone(), fault(seed)?)));
        bad.map_or(Ok(()), |(seed, why)| Err(StartError::BadSeed { seed, why }))
    }
}

/// Checks that `seed` has the form `host:port`. Returns the problem, or `None` if the seed is
/// valid.
fn fault(seed: &str) -> Option<&'static str> {
    if seed.contains(|c: char| c.is_whitespace() || ",;".contains(c)) {
        return Some("it looks like several addresses: pass each as a seed of its own");
    }
    if seed.contains('/') {
        return Some("it looks like a URL: write `host:port`, without scheme and path");
    }
    let no_port = Some("it has no port: write `host:port`, and an IPv6 address as `[::1]:7101`");
    let Some((host, port)) = seed.rsplit_once(':') else { return no_port };
    let in_brackets = host.starts_with('[') && host.ends_with(']');
    if host.contains(':') && !in_brackets && host.parse::<Ipv6Addr>().is_err() {
        return no_port;
    }
    if host.is_empty() {
        return Some("it has no host: write `host:port`");
    }
    let port = seed.parse().map_or_else(|_| port.parse().ok(), |at: SocketAddr| Some(at.port()));
    port.is_none_or(|port: u16| port == 0).then_some("its port isn't a number from 1 to 65535")
}

#[cfg(test)]
mod tests {
    use crate::api::builder::seeds::*;

    #[test]
    fn only_host_and_port_are_a_seed_and_every_other_text_is_refused_with_its_cause() {
        for good in [
            "127.0.0.1:7101",
            "nest-1.flock.svc.cluster.local:7101",
            "[::1]:7101",
            "[fe80::1%eth0]:7101",
            "::1:7101",
        ] {
            assert_eq!(fault(good), None, "{good}");
        }
        for (bad, why) in [
            ("127.0.0.1", "no port"),
            ("nest-1", "no port"),
            ("::1", "no port"),
            ("2001:db8::5", "no port"),
            ("[::1]", "no port"),
            (":7101", "no host"),
            ("nest-1:", "from 1 to 65535"),
            ("nest-1:flock", "from 1 to 65535"),
            ("nest-1:0", "from 1 to 65535"),
            ("nest-1:71010", "from 1 to 65535"),
            ("http://nest-1:7101", "URL"),
            ("nest-1:7101,nest-2:7101", "several"),
            ("nest-1:7101 nest-2:7101", "several"),
        ] {
            let told = fault(bad).unwrap_or_default();
            assert!(told.contains(why), "{bad}: {told}");
        }
    }

    #[test]
    fn a_list_that_is_empty_or_has_blanks_around_its_entries_is_read_as_meant() {
        let seeds = |list: &str| {
            let mut nest = Builder::new("canaries").seeds(list.split(','));
            nest.check_seeds().map(|()| nest.seeds)
        };
        assert_eq!(seeds("").unwrap(), Vec::<String>::new());
        assert_eq!(seeds(" a:1, b:2\n,").unwrap(), ["a:1", "b:2"]);
        assert!(matches!(seeds("a:1,b"), Err(StartError::BadSeed { seed, .. }) if seed == "b"));
    }
}
