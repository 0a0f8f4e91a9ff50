//! Finds the address that other nests dial, for a nest that listens on all addresses.

use std::net::{IpAddr, SocketAddr};

use crate::api::builder::Builder;
use crate::base::collections::sort_by;
use crate::base::error::StartError;

impl Builder {
    /// Returns the machine's address to advertise in place of `listener`, if that is needed.
    pub(super) fn find_address(&self, listener: SocketAddr) -> Result<Option<IpAddr>, StartError> {
        if !listener.ip().is_unspecified() || self.chosen.advertise.is_some() {
            return Ok(None);
        }
        let mut found = self.machine_addresses.clone().unwrap_or_else(|| self.host.addresses());
        found.retain(|ip| ip.is_ipv4() == listener.is_ipv4() && is_routable(ip));
        sort_by(&mut found, Ord::cmp);
        found.dedup();
        if let [only] = found[..] {
            tracing::info!("other nests will dial {only}, the only address of this machine");
            return Ok(Some(only));
        }
        tracing::warn!(addresses = ?found, "can't tell which address other nests should dial");
        Err(StartError::Unspecified { address: listener })
    }
}

/// Whether a machine on another network could dial this address.
const fn is_routable(ip: &IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => !ip.is_loopback() && !ip.is_link_local(),
        IpAddr::V6(ip) => !ip.is_loopback() && !ip.is_unicast_link_local(),
    }
}
