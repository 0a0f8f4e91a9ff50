//! Certificates for mutual TLS. A nest may join if the flock's certificate authority signed its
//! certificate, and the certificate contains the nest's name.
//!
//! `verifier` decides which certificates of other nests are accepted. `revocation` checks open links again.

pub(super) mod revocation;
pub(crate) mod verifier;

use std::fmt;
use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};

use crate::base::error::advice;
use crate::base::runtime::text_file;
use crate::cluster::security::certificates::verifier::AuthorityVerifier;
pub(crate) use crate::cluster::security::certificates::verifier::{names, why};

/// The application protocol (ALPN) of the TLS connections. Its number is the [handshake's version](super::HANDSHAKE),
/// and not the wire version.
pub(super) const ALPN: &[u8] = b"flock/1";

/// Maximum size of a private key file, in bytes.
const MAX_KEY: u64 = 64 * 1024;

/// Certificates for mutual TLS 1.3 between nests: this nest's own certificate, and the authority
/// (CA) that signs the certificates of all nests. Needs the feature `tls`.
///
/// A flock needs an authority of its own. Each nest has a certificate that the authority signed.
/// The certificate must contain the nest's name as a DNS name (a subject alternative name without
/// wildcards); the match is case-sensitive. Nests without such a certificate are refused, and so
/// are nests that use a name that isn't in their certificate.
///
/// Clones share their state, so keep a clone for calling [`reload`](Self::reload) while the nest
/// runs.
///
/// ```no_run
/// # async fn doc() -> Result<(), Box<dyn std::error::Error>> {
/// use flock_actix::Flock;
/// use flock_actix::nests::Tls;
///
/// let tls = Tls::from_pem_files("flock-ca.pem", "nest-1.pem", "nest-1.key")?;
/// let flock = Flock::builder("canaries").bind("10.0.0.7:7101").tls(tls.clone()).join().await?;
/// // Later, when the files contain a new certificate:
/// tls.reload()?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Tls {
    files: Files,
    configs: Arc<ArcSwap<LoadedConfigs>>,
}

#[derive(Clone, Debug)]
struct Files {
    authority: PathBuf,
    certificate: PathBuf,
    key: PathBuf,
    revoked: Option<PathBuf>,
}

/// The data that handshakes use. A reload replaces all of it at once.
struct LoadedConfigs {
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    verifier: Arc<dyn ClientCertVerifier>,
    names: Vec<String>,
}

impl Tls {
    /// Reads the certificates from PEM files:
    ///
    /// - `authority`: the certificates of the flock's authority. Several are allowed, so that one
    ///   authority can replace another.
    /// - `certificate`: this nest's certificate, followed by any intermediate certificates.
    /// - `key`: this nest's private key. Only the file's owner may have access to the file. As an
    ///   exception, a file owned by root may be group-readable, and any file may have mode 0444.
    ///
    /// # Errors
    /// - [`TlsError::File`], [`TlsError::OpenToOthers`], [`TlsError::Pem`] or
    ///   [`TlsError::Nothing`]: one of the files can't be read, or doesn't contain what it should.
    /// - [`TlsError::Authority`]: a certificate of the authority is invalid.
    /// - [`TlsError::Certificate`]: other nests would refuse this nest, because its certificate
    ///   isn't signed by the authority, has expired or has no DNS name.
    /// - [`TlsError::Key`]: the private key is encrypted, invalid, or belongs to another
    ///   certificate.
    pub fn from_pem_files(
        authority: impl AsRef<Path>,
        certificate: impl AsRef<Path>,
        key: impl AsRef<Path>,
    ) -> Result<Self, TlsError> {
        Self::from_files(Files {
            authority: authority.as_ref().into(),
            certificate: certificate.as_ref().into(),
            key: key.as_ref().into(),
            revoked: None,
        })
    }

    /// Adds a certificate revocation list (CRL) issued by the authority, in PEM format. Nests with
    /// a revoked certificate are refused.
    ///
    /// Flock ignores the list's own date of expiry. After a [`reload`](Self::reload), the open links to a
    /// revoked nest carry no more data.
    ///
    /// # Errors
    /// The file can't be read or isn't a revocation list, or this nest's own certificate is
    /// revoked. All files are read again, so every error of
    /// [`from_pem_files`](Self::from_pem_files) is possible as well.
    pub fn revoked(self, list: impl AsRef<Path>) -> Result<Self, TlsError> {
        Self::from_files(Files { revoked: Some(list.as_ref().into()), ..self.files })
    }

    /// The files in the order in which [`from_pem_files`](Self::from_pem_files) takes them, and
    /// then the revocation list.
    pub(crate) fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        let Files { authority, certificate, key, revoked } = &self.files;
        [authority, certificate, key].into_iter().chain(revoked)
    }

    /// Reads all files again. New links use the new certificates, and open links stay open unless their
    /// peer is revoked.
    ///
    /// To replace the CA, take these steps, and reload all nests after each:
    ///
    /// 1. Add the new CA to each nest's CA file.
    /// 2. Give each nest a certificate from the new CA.
    /// 3. Remove the old CA from the files.
    ///
    /// # Errors
    /// - Every error of [`from_pem_files`](Self::from_pem_files) is possible.
    /// - [`TlsError::NameGone`]: a name in the current certificate is missing from the new one.
    ///   This is an error because other nests may know this nest by that name.
    ///
    /// After an error, the current certificates stay in use.
    pub fn reload(&self) -> Result<(), TlsError> {
        let fresh = LoadedConfigs::read(&self.files)?;
        let missing =
            self.configs.load().names.iter().find(|name| !fresh.names.contains(name)).cloned();
        if let Some(name) = missing {
            return Err(TlsError::NameGone(name));
        }
        self.configs.store(Arc::new(fresh));
        Ok(())
    }

    fn from_files(files: Files) -> Result<Self, TlsError> {
        let configs = ArcSwap::from_pointee(LoadedConfigs::read(&files)?);
        Ok(Self { files, configs: Arc::new(configs) })
    }

    /// The names in this nest's certificate. The nest must use one of them.
    pub(crate) fn names(&self) -> Vec<String> {
        self.configs.load().names.clone()
    }

    pub(super) fn dialler(&self) -> Result<ClientConnection, rustls::Error> {
        // A placeholder for the peer's name. It is neither sent nor checked: the dialler learns the
        // peer's name from the peer's certificate.
        let placeholder = ServerName::IpAddress(Ipv4Addr::LOCALHOST.into());
        ClientConnection::new(self.configs.load().client.clone(), placeholder)
    }

    pub(super) fn dialled(&self) -> Result<ServerConnection, rustls::Error> {
        ServerConnection::new(self.configs.load().server.clone())
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("names", &self.names()).finish_non_exhaustive()
    }
}

impl LoadedConfigs {
    fn read(files: &Files) -> Result<Self, TlsError> {
        let authority = read(&files.authority, "certificate")?;
        let chain = read(&files.certificate, "certificate")?;
        let key = private_key(&files.key)?;
        let revoked = match &files.revoked {
            Some(list) => read(list, "certificate revocation list")?,
            None => Vec::new(),
        };

        let provider = Arc::new(provider());
        let verifier = AuthorityVerifier::new(authority, revoked, provider.clone());
        let verifier =
            verifier.map_err(|why| TlsError::Authority { path: files.authority.clone(), why })?;
        let bad = |why: String| TlsError::Certificate { path: files.certificate.clone(), why };
        let certified = CertifiedKey::from_der(chain, key, &provider);
        let certified =
            certified.map_err(|e| TlsError::Key { path: files.key.clone(), why: e.to_string() })?;
        let names = verifier.check(&certified.cert).map_err(|e| bad(why(&e)))?;
        Self::build(verifier, Arc::new(certified), names, &provider).map_err(|e| bad(e.to_string()))
    }

    fn build(
        verifier: AuthorityVerifier,
        certified: Arc<CertifiedKey>,
        names: Vec<String>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, rustls::Error> {
        let own = Arc::new(SingleCertAndKey::from(certified));
        let of_diallers = verifier.of_diallers.clone();
        let server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(of_diallers.clone());
        let mut server = server.with_cert_resolver(own.clone());
        server.alpn_protocols = vec![ALPN.to_vec()];
        // Disable session resumption, so that each connection is checked against the current
        // certificates and revocation list.
        server.send_tls13_tickets = 0;
        server.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
        let client = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut client = client.with_client_cert_resolver(own);
        client.alpn_protocols = vec![ALPN.to_vec()];
        client.enable_sni = false;
        client.resumption = rustls::client::Resumption::disabled();
        Ok(Self {
            client: Arc::new(client),
            server: Arc::new(server),
            verifier: of_diallers,
            names,
        })
    }
}

/// The cryptography for TLS. Keys are exchanged by X25519 or the NIST curves.
#[allow(deprecated, reason = "deprecated only because it lacks post-quantum key exchange")]
pub(crate) fn provider() -> CryptoProvider {
    ring::default_provider()
}

impl AuthorityVerifier {
    /// Verifies this nest's own certificate as peers would, both as a server and as a client
    /// certificate. Returns the names in it.
    fn check(&self, chain: &[CertificateDer<'static>]) -> Result<Vec<String>, rustls::Error> {
        let (own, between) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
        let (now, placeholder) =
            (UnixTime::now(), ServerName::IpAddress(Ipv4Addr::LOCALHOST.into()));
        self.verify_server_cert(own, between, &placeholder, &[], now)?;
        self.of_diallers.verify_client_cert(own, between, now)?;
        names(own)
    }
}

/// Reads all items of one kind from a PEM file. `what` names the items in errors.
fn read<T: PemObject>(path: &Path, what: &'static str) -> Result<Vec<T>, TlsError> {
    let bytes = fs::read(path).map_err(|source| TlsError::File { path: path.into(), source })?;
    parse(path, &bytes, what)
}

fn parse<T: PemObject>(path: &Path, bytes: &[u8], what: &'static str) -> Result<Vec<T>, TlsError> {
    // Detects DER, the binary format that Windows exports. A DER certificate, key or revocation
    // list always starts with an ASN.1 sequence with a long-form length.
    if matches!(bytes, [0x30, 0x81..=0x84, ..]) {
        let why = "it is in DER or PKCS#12 format; convert a certificate with `openssl x509 \
                   -inform der -in OLD -out NEW`, and a .pfx file with `openssl pkcs12`";
        return Err(TlsError::Pem { path: path.into(), why: why.into() });
    }
    let items: Result<Vec<T>, pem::Error> = T::pem_slice_iter(&text_file::plain(bytes)).collect();
    match items {
        Ok(items) if items.is_empty() => Err(TlsError::Nothing { path: path.into(), what }),
        items => items.map_err(|e| TlsError::Pem { path: path.into(), why: e.to_string() }),
    }
}

fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    let text = text_file::read_secret(path, MAX_KEY);
    let text = text.map_err(|source| TlsError::File { path: path.into(), source })?;
    let text = text.map_err(|mode| TlsError::OpenToOthers { path: path.into(), mode })?;
    let locked = b"ENCRYPTED";
    if text_file::plain(&text).windows(locked.len()).any(|some| some == locked) {
        let why = "it is encrypted: to remove the passphrase, run `openssl pkey -in OLD -out NEW`";
        return Err(TlsError::Key { path: path.into(), why: why.into() });
    }
    let what = "private key";
    let key = parse(path, &text, what)?.into_iter().next();
    key.ok_or_else(|| TlsError::Nothing { path: path.into(), what })
}

/// Why certificates can't be used. The error never contains any part of a private key.
/// Needs the feature `tls`.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file can't be read.
    #[error("can't read {path}{}", advice(source), path = path.display())]
    File {
        /// The path of the file.
        path: PathBuf,
        /// The error from the operating system.
        source: io::Error,
    },
    /// Users other than the owner can read or write the file with the private key.
    #[error(
        "{path} holds a secret and is open to others (mode {mode:o}): `chmod 600` it",
        path = path.display()
    )]
    OpenToOthers {
        /// The path of the file.
        path: PathBuf,
        /// The permissions of the file, as `chmod` uses them.
        mode: u32,
    },
    /// A file isn't in PEM format.
    #[error("{path} is not in PEM format: {why}", path = path.display())]
    Pem {
        /// The path of the file.
        path: PathBuf,
        /// The reason, as text.
        why: String,
    },
    /// A file lacks the certificate, private key or revocation list that it should contain.
    #[error("{path} holds no {what}", path = path.display())]
    Nothing {
        /// The path of the file.
        path: PathBuf,
        /// What the file should contain.
        what: &'static str,
    },
    /// The authority's certificates or its revocation list can't be used.
    #[error("the authority's certificates in {path} can't be used: {why}", path = path.display())]
    Authority {
        /// The path of the file with the authority's certificates.
        path: PathBuf,
        /// The reason, as text.
        why: String,
    },
    /// Other nests would refuse this nest's certificate.
    #[error(
        "other nests would refuse the certificate in {path}: {why}",
        path = path.display()
    )]
    Certificate {
        /// The path of the file.
        path: PathBuf,
        /// The reason, as text.
        why: String,
    },
    /// The private key can't be used, or doesn't belong to the certificate.
    #[error("the private key in {path} can't be used: {why}", path = path.display())]
    Key {
        /// The path of the file.
        path: PathBuf,
        /// The reason, as text.
        why: String,
    },
    /// This name is in the current certificate but missing from the new one. The current
    /// certificate stays in use.
    #[error(
        "the new certificate isn't for {0}, but the present one is: issue a certificate with this \
         name, too"
    )]
    NameGone(String),
}
