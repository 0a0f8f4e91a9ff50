//! What the options for TLS mean, in libpq's spelling and in those of other libraries.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use crate::store::postgres::options::{Options, UrlError};

/// The values of `sslmode`, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mode {
    Disable,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

const MODES: [(&str, Mode); 7] = [
    ("disable", Mode::Disable),
    ("allow", Mode::Prefer),
    ("prefer", Mode::Prefer),
    ("require", Mode::Require),
    ("no-verify", Mode::Require),
    ("verify-ca", Mode::VerifyCa),
    ("verify-full", Mode::VerifyFull),
];

const VERSIONS: [(&str, u8); 4] = [("TLSv1", 0), ("TLSv1.1", 1), ("TLSv1.2", 2), ("TLSv1.3", 3)];

/// The value of `sslrootcert`.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Roots {
    System,
    File(PathBuf),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct TlsSettings {
    pub(super) mode: Mode,
    /// If there are roots, the server's certificate must lead to one, in every mode.
    pub(super) roots: Option<Roots>,
    /// The files of the client's certificate and key.
    pub(super) identity: Option<(PathBuf, PathBuf)>,
    /// The allowed values of x in TLS 1.x.
    pub(super) versions: RangeInclusive<u8>,
    /// Whether the handshake names the host (SNI).
    pub(super) sends_name: bool,
    /// Whether the handshake begins without asking the server first.
    pub(super) is_direct: bool,
}

impl TlsSettings {
    pub(super) fn take(options: &mut Options) -> Result<Self, UrlError> {
        let checks = [("strict", true), ("accept_invalid_certs", false)];
        let is_strict = options.take_choice("sslaccept", &checks)?;
        let mode = take_mode(options, is_strict == Some(true))?;
        let mut roots = take_roots(options);
        let identity = match (options.take_text("sslcert"), options.take_text("sslkey")) {
            (Some(certificate), Some(key)) => Some((certificate.into(), key.into())),
            (None, None) => None,
            // Only Prisma has `sslaccept`, and its `sslcert` is the authority.
            (Some(authority), None) if is_strict.is_some() && roots.is_none() => {
                roots = Some(Roots::File(authority.into()));
                None
            }
            _ => {
                return Err("needs both `sslcert` and `sslkey`, or neither. If `sslcert` is the \
                            authority, as in Prisma, add `sslaccept=strict`"
                    .into());
            }
        };
        if roots.is_none() && mode >= Some(Mode::VerifyCa) {
            roots = Some(default_roots(options));
        }
        if mode == Some(Mode::Disable) {
            options.forget_variables(&["sslrootcert", "sslcrl", "sslcrldir"]);
        }
        let is_public = roots == Some(Roots::System);
        if is_public && mode.is_none() {
            options.warn(
                "the URL has `sslrootcert=system` without `sslmode`. Flock checks the server's \
                 certificate, but sqlx accepts any with this URL. Write `sslmode=verify-full` instead",
            );
        }
        let mode = mode.unwrap_or(if is_public { Mode::VerifyFull } else { Mode::Prefer });
        if is_public && mode != Mode::VerifyFull {
            return Err("needs `sslmode=verify-full` or `sslrootcert=FILE`, because anybody can \
                        get a certificate from the system's authorities"
                .into());
        }
        let starts = [("postgres", false), ("direct", true)];
        let is_direct = options.take_choice("sslnegotiation", &starts)?.unwrap_or(false);
        if is_direct && mode < Mode::Require {
            return Err("needs at least `sslmode=require` with `sslnegotiation=direct`".into());
        }
        let sends_name =
            options.take_choice("sslsni", &[("0", false), ("1", true)])? != Some(false);
        options.take_choice("sslcertmode", &[("allow", ())])?;
        Ok(Self { mode, roots, identity, versions: take_versions(options)?, sends_name, is_direct })
    }
}

/// Several options can ask for TLS. The strongest counts.
fn take_mode(options: &mut Options, is_strict: bool) -> Result<Option<Mode>, UrlError> {
    let on = if options.is_jdbc { Mode::VerifyFull } else { Mode::Require };
    let switch = [("true", on), ("1", on), ("false", Mode::Disable), ("0", Mode::Disable)];
    let modes = [
        options.take_choice("sslmode", &MODES)?,
        options.take_choice("ssl", &[&switch[..], &MODES[..]].concat())?,
        options.take_choice("requiressl", &[("0", None), ("1", Some(Mode::Require))])?.flatten(),
        is_strict.then_some(Mode::VerifyFull),
    ];
    Ok(modes.into_iter().flatten().max())
}

fn take_roots(options: &mut Options) -> Option<Roots> {
    let roots = options.take_text("sslrootcert")?;
    Some(if roots == "system" { Roots::System } else { Roots::File(roots.into()) })
}

/// The authorities that libpq would use come first, because they are fewer than the system's.
fn default_roots(options: &mut Options) -> Roots {
    options.add_variable("sslrootcert");
    take_roots(options).unwrap_or_else(|| {
        let file = std::env::home_dir().map(|home| home.join(".postgresql/root.crt"));
        file.filter(|file| file.exists()).map_or(Roots::System, Roots::File)
    })
}

fn take_versions(options: &mut Options) -> Result<RangeInclusive<u8>, UrlError> {
    let oldest = options.take_choice("ssl_min_protocol_version", &VERSIONS)?.unwrap_or(2);
    let newest = options.take_choice("ssl_max_protocol_version", &VERSIONS[2..])?.unwrap_or(3);
    if oldest > newest {
        return Err("has an `ssl_min_protocol_version` above its maximum".into());
    }
    Ok(oldest..=newest)
}
