//! The settings that prove who a nest is. No error repeats a secret.

use std::path::Path;

use flock_proto::Shown;

use crate::api::settings::field::Kind;
#[cfg(feature = "tls")]
use crate::api::settings::field::Output;
use crate::api::settings::text;
use crate::base::error::advice;
use crate::base::runtime::text_file;
#[cfg(feature = "tls")]
use crate::cluster::security::certificates::Tls;
#[cfg(feature = "noise")]
use crate::cluster::security::cluster_key::ClusterKey;
#[cfg(feature = "noise")]
use crate::cluster::security::noise::Keyring;
use crate::store::StoreSource;

/// Reads the file that holds a secret. Leaves out comment lines, and a `FLOCK_…=` before a value.
pub(super) fn read_file(path: &Path) -> Result<String, String> {
    // The path is repeated only if the file exists. Otherwise it may be the secret itself.
    let bytes = match text_file::read_secret(path, text::MAX_BYTES as u64) {
        Ok(Ok(bytes)) => bytes,
        Ok(Err(mode)) => {
            return Err(format!(
                "{} holds a secret and is open to others (mode {mode:o}): `chmod 600` it, or mount \
                 it with mode 0440 or 0444",
                Shown(&path.to_string_lossy())
            ));
        }
        Err(error) if advice(&error).is_empty() => {
            return Err(format!("can't read the file: {error}"));
        }
        Err(error) => return Err(format!("can't read the file{}", advice(&error))),
    };
    text::check_length(bytes.len())?;
    let plain = text_file::plain(&bytes);
    let plain = str::from_utf8(&plain).map_err(|_| "the file isn't text: save it as UTF-8")?;
    let values = plain.lines().filter(|line| !line.starts_with('#')).map(|line| {
        let assigned = line.strip_prefix("export ").unwrap_or(line).strip_prefix("FLOCK_");
        assigned.and_then(|rest| rest.split_once('=')).map_or(line, |(_, value)| value)
    });
    Ok(values.collect::<Vec<_>>().join("\n"))
}

/// The URL of a store, which may contain a password.
pub(super) struct StoreUrl;

impl Kind<StoreSource> for StoreUrl {
    const IS_SECRET: bool = true;

    fn parse(text: &str) -> Result<StoreSource, String> {
        let source = StoreSource::from(text);
        source.clone().into_store().map(|_| source).map_err(|error| error.to_string())
    }

    fn parse_file(text: &str, path: &Path) -> Result<StoreSource, String> {
        let mut source = Self::parse(text)?;
        // A pipe can be read only once. Symbolic links stay unresolved, because Kubernetes rotates a secret by
        // changing them.
        if let Some(path) = std::path::absolute(path).ok().filter(|path| path.is_file()) {
            source.renew_with(move || read_file(&path));
        }
        Ok(source)
    }
}

#[cfg(feature = "http")]
pub(crate) struct Token;

#[cfg(feature = "http")]
impl Token {
    /// Logins aren't rate-limited, so a token must be too long to guess.
    const MIN_LENGTH: usize = 16;

    pub(crate) fn is_valid(token: &str) -> bool {
        token.len() >= Self::MIN_LENGTH && token.bytes().all(|byte| byte.is_ascii_graphic())
    }
}

#[cfg(feature = "http")]
impl Kind<String> for Token {
    const IS_SECRET: bool = true;

    fn parse(text: &str) -> Result<String, String> {
        let refusal = || crate::base::error::StartError::BadToken.to_string();
        Self::is_valid(text).then(|| text.to_owned()).ok_or_else(refusal)
    }
}

#[cfg(feature = "noise")]
pub(super) struct Keys;

#[cfg(feature = "noise")]
impl Kind<Vec<ClusterKey>> for Keys {
    const IS_SECRET: bool = true;

    fn parse(text: &str) -> Result<Vec<ClusterKey>, String> {
        // Unless the text begins with a key, it is one damaged key, and that error says more.
        let begins_with_key = |items: &Vec<String>| {
            items.first().is_some_and(|first| first.parse::<ClusterKey>().is_ok())
        };
        match (text.parse(), text::items(text).ok().filter(begins_with_key)) {
            (Ok(key), _) => Ok(vec![key]),
            (Err(_), Some(items)) => Self::parse_list(&items),
            (Err(error), None) => Err(format!("{error}")),
        }
    }

    fn parse_list(items: &[String]) -> Result<Vec<ClusterKey>, String> {
        let key = |(item, n): (&String, u32)| item.parse().map_err(|why| format!("key {n}: {why}"));
        let keys: Vec<ClusterKey> = items.iter().zip(1..).map(key).collect::<Result<_, _>>()?;
        let refusal = || format!("it takes one to eight keys, not {}", items.len());
        Keyring::new(keys.clone()).map(|_| keys).ok_or_else(refusal)
    }
}

/// The paths of three or four PEM files. Only commas separate them, because a path may have spaces.
#[cfg(feature = "tls")]
pub(super) struct Certificates;

#[cfg(feature = "tls")]
impl Kind<Tls> for Certificates {
    fn parse(text: &str) -> Result<Tls, String> {
        Self::parse_list(
            &text.split(',').map(|path| text::unquoted(path).to_owned()).collect::<Vec<_>>(),
        )
    }

    fn parse_list(paths: &[String]) -> Result<Tls, String> {
        let tls = match paths {
            [authority, certificate, key] => Tls::from_pem_files(authority, certificate, key),
            [authority, certificate, key, revoked] => {
                Tls::from_pem_files(authority, certificate, key)
                    .and_then(|tls| tls.revoked(revoked))
            }
            _ => {
                return Err("write three paths with commas between them: the authority, the \
                            certificate and the key. A fourth may name a revocation list"
                    .into());
            }
        };
        tls.map_err(|error| error.to_string())
    }

    fn show(tls: &Tls) -> Output {
        Output::List(tls.paths().map(|path| Output::Text(path.display().to_string())).collect())
    }
}
