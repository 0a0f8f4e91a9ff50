//! Finds the environment variables that have no effect on a nest, because its program doesn't apply
//! them.

use std::path::Path;

use crate::api::settings::field::{Field, Input};
use crate::api::settings::names::{FILE, Reader};
use crate::api::settings::variables::variable;
use crate::api::settings::{FIELDS, Settings, names, text};

impl Settings {
    /// Logs a warning for each `FLOCK_*` variable whose value differs from these
    /// settings. No value is logged, because it may be a secret.
    pub(crate) fn warn_of_unused_variables(&self) {
        for setting in names::all() {
            let name = variable(&setting);
            let Ok(value) = std::env::var(&name) else { continue };
            if !text::unquoted(&value).is_empty() && self.differs_from(&setting, &value) {
                tracing::warn!(
                    "{name} is set, but this nest doesn't use its value. Call \
                     `.settings(Settings::from_env()?)` after the builder's other methods, or remove \
                     the variable"
                );
            }
        }
    }

    fn differs_from(&self, setting: &str, value: &str) -> bool {
        let stem = setting.strip_suffix(FILE).unwrap_or(setting);
        let Some(Field { show, is_secret, .. }) = FIELDS.iter().find(|field| field.name == stem)
        else {
            return false;
        };
        if show(self).is_none() {
            return true;
        }
        match setting {
            // A pipe can be read only once.
            "store_file" if !Path::new(text::unquoted(value)).is_file() => false,
            "store" | "store_file" => {
                let stores = self.store.as_ref().zip(read(setting, value).store);
                stores.is_none_or(|(used, asked)| used.differs_from(&asked))
            }
            // Keys, tokens and certificates aren't compared. If one is set, assume that it came from
            // the variable.
            _ if *is_secret || setting == "tls" => false,
            _ => show(self) != show(&read(setting, value)),
        }
    }
}

/// Returns settings with only this field, or with none if the value is invalid.
fn read(setting: &str, value: &str) -> Settings {
    let mut reader = Reader::default();
    reader.set(setting, Input::Text(value.to_owned()));
    reader.settings
}
