//! Finds the environment variables that have no effect on a nest, because its program doesn't apply
//! them.

use std::collections::BTreeSet;
use std::path::Path;

use crate::api::settings::field::{Field, Input};
use crate::api::settings::names::{FILE, Reader};
use crate::api::settings::variables::variable;
use crate::api::settings::{FIELDS, Settings, names, text};

/// These settings decide where and how long a nest keeps its data, which flock it joins, who may join it, and which
/// instance of a bird may write.
const ESSENTIAL: [&str; 11] = [
    "store",
    "keep_keys_for",
    "keep_copies_for",
    "deliver_within",
    "seeds",
    "join_only",
    "key",
    "tls",
    "policy",
    "expect",
    "clock_skew",
];

/// A `FLOCK_*` variable whose value the nest doesn't use. The value isn't kept, because it may be a secret.
pub(crate) struct UnusedVariable {
    pub(crate) name: String,
    pub(crate) is_essential: bool,
}

impl Settings {
    /// Returns the variables of this process whose values differ from these settings.
    pub(crate) fn unused_variables(&self) -> impl Iterator<Item = UnusedVariable> {
        names::all().filter_map(|setting| {
            let name = variable(&setting);
            let value = std::env::var(&name).ok()?;
            let is_unused =
                !text::unquoted(&value).is_empty() && self.differs_from(&setting, &value);
            let is_essential = ESSENTIAL.contains(&stem(&setting));
            is_unused.then_some(UnusedVariable { name, is_essential })
        })
    }

    fn differs_from(&self, setting: &str, value: &str) -> bool {
        let stem = stem(setting);
        let Some(Field { show, is_secret, .. }) = FIELDS.iter().find(|field| field.name == stem)
        else {
            return false;
        };
        if show(self).is_none() {
            return true;
        }
        match stem {
            // A pipe can be read only once.
            _ if stem != setting && !Path::new(text::unquoted(value)).is_file() => false,
            "store" => {
                let stores = self.store.as_ref().zip(read(setting, value).store);
                stores.is_none_or(|(used, asked)| used.differs_from(&asked))
            }
            #[cfg(feature = "noise")]
            "key" => read(setting, value).key.is_none_or(|asked| {
                let used = || self.key.iter().flatten();
                !asked.iter().all(|key| used().any(|used| used.bytes() == key.bytes()))
            }),
            "seeds" => self.distinct_seeds() != read(setting, value).distinct_seeds(),
            // Tokens and certificates aren't compared. If one is set, assume that it came from the variable.
            _ if *is_secret || setting == "tls" => false,
            _ => show(self) != show(&read(setting, value)),
        }
    }

    fn distinct_seeds(&self) -> BTreeSet<&str> {
        let seeds = self.seeds.iter().flatten().map(|seed| seed.trim());
        seeds.filter(|seed| !seed.is_empty()).collect()
    }
}

/// The name of a setting without `_file`.
fn stem(setting: &str) -> &str {
    setting.strip_suffix(FILE).unwrap_or(setting)
}

/// Returns settings with only this field, or with none if the value is invalid.
fn read(setting: &str, value: &str) -> Settings {
    let mut reader = Reader::default();
    reader.set(setting, Input::Text(value.to_owned()));
    reader.settings
}
