//! Reads the settings from environment variables.

use std::ffi::OsString;
use std::fmt;

use flock_proto::Shown;

use crate::api::settings::field::Input;
use crate::api::settings::names::{Reader, nearest};
use crate::api::settings::{Settings, text};
use crate::base::collections::SortedMap;

const PREFIX: &str = "FLOCK_";

/// The variable of `flockctl`, which often runs in the environment of a nest.
const CLIENT_URL: &str = "FLOCK_URL";

impl Settings {
    /// Reads the variables of this process whose names begin with `FLOCK_`. They take effect only
    /// through [`Builder::settings`](crate::Builder::settings).
    ///
    /// A variable that is unknown, and isn't similar to a known one, is logged as a warning. The
    /// variables that Kubernetes sets for a service called `flock` or `flock-…` are skipped.
    ///
    /// # Errors
    /// A value is invalid, a file with a secret can't be read, or a variable's name looks like a
    /// mistake, such as `FLOCK_SEED`. The error lists all such variables.
    pub fn from_env() -> Result<Self, SettingsError> {
        Self::from_vars(std::env::vars_os())
    }

    /// Reads these pairs of name and value as [`from_env`](Self::from_env) reads the process's.
    ///
    /// # Errors
    /// Those of `from_env`.
    pub fn from_vars(
        variables: impl IntoIterator<Item = (impl Into<OsString>, impl Into<OsString>)>,
    ) -> Result<Self, SettingsError> {
        let ours = |(name, value): (OsString, OsString)| {
            // `docker run --env-file` leaves a byte order mark in the first name.
            let name = text::trimmed(name.to_str()?).to_owned();
            name.get(..PREFIX.len())?.eq_ignore_ascii_case(PREFIX).then_some((name, value))
        };
        read(variables.into_iter().map(|(a, b)| (a.into(), b.into())).filter_map(ours).collect())
    }
}

fn read(variables: SortedMap<String, OsString>) -> Result<Settings, SettingsError> {
    let services: Vec<_> =
        variables.keys().filter_map(|name| name.strip_suffix("_SERVICE_HOST")).collect();
    let (mut reader, mut faults) = (Reader::default(), Vec::new());
    for (name, value) in &variables {
        if name == CLIENT_URL || services.iter().any(|service| describes(service, name)) {
            continue;
        }
        let setting = name[PREFIX.len()..].to_ascii_lowercase();
        let outcome = match value.to_str() {
            _ if *name != variable(&setting) => None,
            Some(value) => reader.set(&setting, Input::Text(value.to_owned())),
            None => Some(Err("it isn't UTF-8: save the file that sets it as UTF-8".to_owned())),
        };
        if let Err(why) = outcome.unwrap_or_else(|| unknown(name, &setting)) {
            faults.push((name.clone(), why));
        }
    }
    if faults.is_empty() { Ok(reader.settings) } else { Err(SettingsError { faults }) }
}

pub(super) fn variable(setting: &str) -> String {
    format!("{PREFIX}{}", setting.to_ascii_uppercase())
}

/// Whether Kubernetes sets this variable for the service whose variables begin with `service`.
fn describes(service: &str, name: &str) -> bool {
    name.strip_prefix(service).is_some_and(|rest| {
        rest == "_PORT" || rest.starts_with("_PORT_") || rest.starts_with("_SERVICE_")
    })
}

/// Refuses a misspelled name. Any other may be the program's own, or belong to a newer version.
fn unknown(name: &str, setting: &str) -> Result<(), String> {
    let nearest = nearest(setting);
    let known = variable(&nearest.name);
    if nearest.is_close {
        return Err(format!("there is no such setting: write {known}, or remove it"));
    }
    tracing::warn!("{} is ignored: it is no setting of Flock; the nearest is {known}", Shown(name));
    Ok(())
}

/// Why [`Settings::from_env`] refused the variables. The text has a line for each, which says what
/// to do and contains no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct SettingsError {
    faults: Vec<(String, String)>,
}

impl SettingsError {
    /// Returns the names of the refused variables, in alphabetical order.
    pub fn variables(&self) -> impl Iterator<Item = &str> {
        self.faults.iter().map(|(name, _)| name.as_str())
    }
}

impl fmt::Display for SettingsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines =
            self.faults.iter().map(|(name, why)| format!("{}: {}", Shown(name), Shown(why)));
        f.write_str(&lines.collect::<Vec<_>>().join("\n"))
    }
}
