//! What a nest runs on: this machine, or a simulated host.
//!
//! The modules `sockets`, `threads` and `clock` handle the difference, so most other code needn't
//! know which it is.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;

use crate::base::runtime::sockets::dns::Resolver;

#[derive(Clone, Debug)]
pub(crate) enum Host {
    /// This machine, with its own sockets, threads, clock and randomness. The resolver can be
    /// replaced in tests.
    Machine(Resolver),
    /// A simulated host. Its network, time and randomness are simulated as well, and everything runs
    /// on one thread.
    #[cfg(feature = "turmoil")]
    Turmoil(crate::turmoil::Host),
}

impl Default for Host {
    /// This machine, except within `turmoil::simulate`.
    fn default() -> Self {
        #[cfg(feature = "turmoil")]
        if let Some(host) = crate::turmoil::Host::of_this_thread() {
            return Self::Turmoil(host);
        }
        Self::Machine(Resolver::default())
    }
}

impl Host {
    pub(crate) const fn has_threads(&self) -> bool {
        match self {
            Self::Machine(_) => true,
            #[cfg(feature = "turmoil")]
            Self::Turmoil(_) => false,
        }
    }

    /// Whether this is one of the hosts of a turmoil simulation, which can crash it at any time. A nest on such a
    /// host has no extra thread for operators' queries, and so answers no queries of the inspector.
    pub(crate) fn is_in_simulator(&self) -> bool {
        match self {
            Self::Machine(_) => false,
            #[cfg(feature = "turmoil")]
            Self::Turmoil(host) => !host.is_standalone(),
        }
    }

    /// The addresses of the network interfaces that are up. Empty if they can't be listed.
    pub(crate) fn addresses(&self) -> Vec<IpAddr> {
        match self {
            Self::Machine(_) => {
                let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
                interfaces
                    .iter()
                    .filter(|interface| interface.is_oper_up())
                    .map(|interface| interface.ip())
                    .collect()
            }
            #[cfg(feature = "turmoil")]
            Self::Turmoil(_) => Vec::new(),
        }
    }

    /// A new random number, such as the seed of a nest.
    pub(crate) fn seed(&self, address: &str) -> u64 {
        match self {
            Self::Machine(_) => RandomState::new().hash_one(address),
            #[cfg(feature = "turmoil")]
            Self::Turmoil(host) => host.draw(),
        }
    }
}
