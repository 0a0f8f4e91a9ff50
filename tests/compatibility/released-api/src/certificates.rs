//! The feature `tls`: links that are encrypted with certificates.

use std::io;
use std::path::{Path, PathBuf};

use flock_actix::{Builder, Tls, TlsError};

use crate::is;

fn read(nest: Builder) -> Result<Builder, TlsError> {
    let tls: Tls = Tls::from_pem_files("ca.pem", String::from("nest.pem"), Path::new("nest.key"))?;
    let _: fn(&Tls) -> Result<(), TlsError> = Tls::reload;
    tls.reload()?;
    let tls: Tls = tls.revoked("revoked.pem")?.revoked(PathBuf::from("revoked.pem"))?;
    Ok(nest.tls(tls.clone()).tls(tls))
}

fn error(error: TlsError) -> TlsError {
    let (path, why) = (is::<PathBuf>, is::<String>);
    match error {
        TlsError::File { path: p, source } => {
            TlsError::File { path: path(p), source: is::<io::Error>(source) }
        }
        TlsError::OpenToOthers { path: p, mode } => {
            TlsError::OpenToOthers { path: path(p), mode: is::<u32>(mode) }
        }
        TlsError::Pem { path: p, why: w } => TlsError::Pem { path: path(p), why: why(w) },
        TlsError::Nothing { path: p, what } => {
            TlsError::Nothing { path: path(p), what: is::<&'static str>(what) }
        }
        TlsError::Authority { path: p, why: w } => {
            TlsError::Authority { path: path(p), why: why(w) }
        }
        TlsError::Certificate { path: p, why: w } => {
            TlsError::Certificate { path: path(p), why: why(w) }
        }
        TlsError::Key { path: p, why: w } => TlsError::Key { path: path(p), why: why(w) },
        TlsError::NameGone(name) => TlsError::NameGone(is::<String>(name)),
        later => later,
    }
}
