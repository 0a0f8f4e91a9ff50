//! Notices that a reload has revoked the certificate of an open link's peer.

use std::sync::Arc;

use arc_swap::ArcSwap;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error};

use crate::cluster::security::certificates::{LoadedConfigs, Tls};

pub(crate) struct RevocationCheck {
    current: Arc<ArcSwap<LoadedConfigs>>,
    /// The files that have last accepted the peer.
    passed: Arc<LoadedConfigs>,
    /// Certificates are verified for this time, because an expiry would hide a revocation.
    opened_at: UnixTime,
}

impl RevocationCheck {
    /// Call this before the handshake, so that a reload during the handshake counts.
    pub(crate) fn new(tls: &Tls) -> Self {
        let passed = tls.configs.load_full();
        Self { current: tls.configs.clone(), passed, opened_at: UnixTime::now() }
    }

    /// Verifies the peer's certificates once after each reload. Only a revocation fails, so that links outlast the
    /// replacement of the authority.
    pub(crate) fn check(&mut self, chain: &[CertificateDer<'_>]) -> Result<(), Error> {
        let current = self.current.load();
        if Arc::ptr_eq(&current, &self.passed) {
            return Ok(());
        }
        let (peer, between) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        match current.verifier.verify_client_cert(peer, between, self.opened_at) {
            Err(revoked @ Error::InvalidCertificate(CertificateError::Revoked)) => Err(revoked),
            _ => {
                self.passed = Arc::clone(&current);
                Ok(())
            }
        }
    }
}
