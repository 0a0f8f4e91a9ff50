//! Settings for the nest's addresses, and for authentication (a key or certificates).

use std::net::SocketAddr;
use std::time::Duration;

use crate::api::builder::Builder;
use crate::base::error::StartError;
use crate::base::runtime::sockets::{self, Listener};
use crate::base::runtime::threads::Executors;
#[cfg(feature = "tls")]
use crate::cluster::security::certificates::Tls;
#[cfg(feature = "noise")]
use crate::cluster::security::cluster_key::ClusterKey;
#[cfg(feature = "noise")]
use crate::cluster::security::noise::Keyring;
use crate::cluster::transport::UserCheck;

/// The timeout for resolving the host name in [`Builder::bind`].
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// # Addresses and encryption
impl Builder {
    /// Sets the address to listen on, as `host:port`. Port 0 means any free port. Default:
    /// `127.0.0.1:0`.
    pub fn bind(mut self, address: impl Into<String>) -> Self {
        self.chosen.bind = Some(address.into());
        self
    }

    /// Sets the address that other nests dial, as `host:port`. Default: the address that this nest
    /// listens on. If that is `0.0.0.0` or `[::]`, the default is the machine's address of that
    /// family, provided it has exactly one besides loopback and link-local addresses.
    pub fn advertise(mut self, address: impl Into<String>) -> Self {
        self.chosen.advertise = Some(address.into());
        self
    }

    /// Sets the cluster key, which encrypts the connections between nests. Only nests with the same key can connect.
    /// Needs the feature `noise`.
    ///
    /// Without a key or certificates, nests use only loopback addresses, and connect only to processes of the same
    /// user, unless they are [`insecure`](Self::insecure).
    #[cfg(feature = "noise")]
    pub fn key(self, key: ClusterKey) -> Self {
        self.keys([key])
    }

    /// Sets up to eight cluster keys, so that a key can be replaced while the flock runs. This nest connects to others
    /// with the first key, and accepts connections with any of them. Needs the feature `noise`.
    ///
    /// To replace a key, restart all nests one by one, three times:
    ///
    /// 1. with the keys `[old, new]`,
    /// 2. with the keys `[new, old]`,
    /// 3. with the key `[new]`.
    #[cfg(feature = "noise")]
    pub fn keys(mut self, keys: impl IntoIterator<Item = ClusterKey>) -> Self {
        self.chosen.key = Some(keys.into_iter().collect());
        self
    }

    /// Sets certificates instead of a cluster key. Connections are encrypted with TLS 1.3, and only nests with a
    /// certificate from the same authority can connect. Needs the feature `tls`.
    ///
    /// The nest's [name](Self::name) must be in its certificate. If you set no name and the
    /// certificate contains exactly one name, the nest uses that one. If you set both a key and
    /// certificates, the nest fails to start with `StartError::KeyAndCertificate`.
    #[cfg(feature = "tls")]
    pub fn tls(mut self, certificates: Tls) -> Self {
        self.chosen.tls = Some(certificates);
        self
    }

    /// Lets this nest connect to other machines and users without a key or certificates. Use it only in a
    /// closed network: anyone who can reach the port can join the flock, read everything, and call
    /// every bird. The nest logs a warning at each start. With a key or certificates this setting
    /// has no effect.
    pub const fn insecure(mut self) -> Self {
        self.chosen.insecure = Some(true);
        self
    }

    pub(super) fn check_keys(&self) -> Result<(), StartError> {
        #[cfg(feature = "noise")]
        if let Some(keys) = &self.chosen.key
            && Keyring::new(keys.clone()).is_none()
        {
            return Err(StartError::BadKeyring(keys.len()));
        }
        Ok(())
    }

    /// Checks that the nest's name is in its certificate, because peers would refuse the nest
    /// otherwise. If no name is set and the certificate contains exactly one, uses that name.
    pub(super) fn check_certificate(&mut self) -> Result<(), StartError> {
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.chosen.tls {
            #[cfg(feature = "noise")]
            if self.chosen.key.is_some() {
                return Err(StartError::KeyAndCertificate);
            }
            let names = tls.names();
            match (&self.chosen.nest, names.as_slice()) {
                (Some(name), names) if names.contains(name) => {}
                (None, [name]) => self.chosen.nest = Some(name.clone()),
                (name, _) => {
                    return Err(StartError::NotCertified { name: name.clone(), names });
                }
            }
        }
        Ok(())
    }

    /// Also sets the address to advertise, if the nest listens on all addresses.
    pub(super) async fn open_listener(
        &mut self,
        executors: &Executors,
    ) -> Result<Listener, StartError> {
        let (host, bind) = (self.host.clone(), self.bind_address().to_owned());
        // Resolve and bind the address on the control thread. Both steps need tokio, and the caller
        // may be using another runtime.
        let found = executors
            .control
            .spawn(async move { sockets::resolve(&host, &bind, LOOKUP_TIMEOUT).await })
            .await;
        let found = found.map_err(|_| StartError::Closed)?;
        let found = found.map_err(|source| self.cant_bind(source))?;
        let mut own = None;
        for &address in &found {
            if !address.ip().is_loopback() && self.is_loopback_only() {
                return Err(StartError::NotLoopback { address });
            }
            own = own.or(self.find_address(address)?);
        }
        if !self.is_loopback_only() && !self.has_credentials() {
            tracing::warn!(bind = %self.bind_address(), "anyone who can reach this address may join the flock, because it has no key and no certificates");
        }
        let (host, seeds) = (self.host.clone(), self.chosen.seeds.clone().unwrap_or_default());
        let listener = executors
            .control
            .spawn(async move { Listener::open(&host, &found, &seeds).await })
            .await;
        let listener =
            listener.map_err(|_| StartError::Closed)?.map_err(|source| self.cant_bind(source))?;
        if let Some(own) = own {
            let port = listener.address().map_err(|source| self.cant_bind(source))?.port();
            self.chosen.advertise = Some(SocketAddr::new(own, port).to_string());
        }
        Ok(listener)
    }

    /// `address` is where the nest listens, if it does.
    pub(super) fn choose_user_check(
        &self,
        address: Option<SocketAddr>,
    ) -> Result<UserCheck, StartError> {
        match address.filter(|_| self.is_loopback_only() && self.host.has_threads()) {
            Some(address) => UserCheck::choose(address).map_err(StartError::OpenToOtherUsers),
            None => Ok(UserCheck::Off),
        }
    }

    pub(super) fn bind_address(&self) -> &str {
        self.chosen.bind.as_deref().unwrap_or_default()
    }

    pub(super) fn is_loopback_only(&self) -> bool {
        self.chosen.insecure != Some(true) && !self.has_credentials()
    }

    /// Whether a key or certificates restrict who can connect.
    pub(super) const fn has_credentials(&self) -> bool {
        let has_key = cfg_select! {
            feature = "noise" => self.chosen.key.is_some(),
            _ => false,
        };
        let has_certificates = cfg_select! {
            feature = "tls" => self.chosen.tls.is_some(),
            _ => false,
        };
        has_key || has_certificates
    }

    pub(super) fn cant_bind(&self, source: std::io::Error) -> StartError {
        StartError::Bind { address: self.bind_address().to_owned(), source }
    }
}
