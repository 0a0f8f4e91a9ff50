//! Checks addresses that users have written.

use std::net::{Ipv6Addr, SocketAddr};

/// Checks that `seed` has the form `host:port`. Returns the problem, or `None` if the seed is
/// valid.
pub(crate) fn fault(seed: &str) -> Option<&'static str> {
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

/// Reads `ip:port` or `localhost:port`. Other host names aren't resolved, because a slow DNS server
/// would block the caller's thread.
#[cfg(feature = "http")]
pub(crate) fn without_lookup(address: &str) -> Option<SocketAddr> {
    address.replace("localhost:", "127.0.0.1:").parse().ok()
}

#[cfg(test)]
mod tests {
    use crate::base::runtime::sockets::address::*;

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
}
