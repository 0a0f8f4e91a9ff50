//! Finds the field that a name stands for, or the name that was probably meant, and gives the field
//! its value.

use crate::api::settings::field::{Field, Input};
use crate::api::settings::{FEATURES, FIELDS, Settings, secrets, text};
use crate::base::collections::SortedSet;

/// With this ending, the name of a secret stands for the path of a file that holds the secret.
pub(super) const FILE: &str = "_file";

const EMPTY: &str = "it is empty: give it a value, or remove it";

/// What users may write who know the builder's methods, or other programs.
const SYNONYMS: [(&str, &str); 11] = [
    ("name", "nest"),
    ("nest_name", "nest"),
    ("port", "bind"),
    ("listen", "bind"),
    ("peers", "seeds"),
    ("store_url", "store"),
    ("cluster_key", "key"),
    ("http", "page"),
    ("http_token", "token"),
    ("http_token_file", "token_file"),
    ("http_hosts", "page_hosts"),
];

/// Every name that sets something in this build.
pub(super) fn all() -> impl Iterator<Item = String> {
    let files =
        FIELDS.iter().filter(|field| field.is_secret).map(|field| format!("{}{FILE}", field.name));
    FIELDS.iter().map(|field| field.name.to_owned()).chain(files)
}

/// The known name that is nearest to an unknown one.
pub(super) struct Nearest {
    pub(super) name: String,
    /// Whether the unknown name looks like a mistake for this one.
    pub(super) is_close: bool,
}

pub(super) fn nearest(unknown: &str) -> Nearest {
    let unknown = unknown.to_ascii_lowercase().replace('-', "_");
    let synonyms = SYNONYMS.iter().map(|&(other, name)| (other.to_owned(), name.to_owned()));
    let rated = all().map(|name| (name.clone(), name)).chain(synonyms).map(|(spelling, name)| {
        // `leave_timeout_seconds` is far from `leave_timeout`, but means it.
        let has_unit = unknown.strip_prefix(&spelling).is_some_and(|rest| {
            ["_s", "_ms", "_secs", "_seconds", "_addr", "_address", "_path"].contains(&rest)
        });
        let edits = if has_unit { 1 } else { strsim::osa_distance(&unknown, &spelling) };
        (edits, spelling.len(), name)
    });
    let (edits, length, name) = rated.min().unwrap_or_default();
    Nearest { name, is_close: edits <= (length / 4).clamp(1, 3) }
}

/// Collects the settings of one source.
#[derive(Default)]
pub(super) struct Reader {
    pub(super) settings: Settings,
    given: SortedSet<&'static str>,
}

impl Reader {
    /// Sets the field of this name. Returns `None` if the name is unknown.
    pub(super) fn set(&mut self, name: &str, input: Input) -> Option<Result<(), String>> {
        let (stem, is_file) = name.strip_suffix(FILE).map_or((name, false), |stem| (stem, true));
        let Some(field) = FIELDS.iter().find(|field| field.name == stem) else {
            let (_, feature) = FEATURES.iter().find(|(name, _)| *name == stem)?;
            return Some(Err(format!(
                "it needs the feature `{feature}` of flock-actix: add that in Cargo.toml"
            )));
        };
        (field.is_secret || !is_file).then(|| self.set_field(field, is_file, input))
    }

    fn set_field(&mut self, field: &Field, is_file: bool, input: Input) -> Result<(), String> {
        let input = match input {
            Input::List(_) if is_file => return Err("it takes one path, not a list".into()),
            Input::List(_) | Input::File(..) => input,
            Input::Text(given) => {
                text::check_length(given.len())?;
                let given = text::unquoted(&given);
                // An empty secret, or an empty path to one, is a mistake, such as a failed command.
                // Without the secret, the nest would be unprotected or use another store.
                if given.is_empty() {
                    return if field.is_secret { Err(EMPTY.into()) } else { Ok(()) };
                }
                let content = is_file.then(|| secrets::read_file(given.as_ref())).transpose()?;
                let value = content.as_deref().map_or(given, text::unquoted);
                match (field.is_secret, value) {
                    (true, "") => return Err(EMPTY.into()),
                    (true, _) => {}
                    (false, _) => text::check(value)?,
                }
                if is_file {
                    Input::File(value.into(), given.into())
                } else {
                    Input::Text(value.into())
                }
            }
        };
        if !self.given.insert(field.name) {
            let how = if field.is_secret { ", as a value or as a file" } else { "" };
            return Err(format!("this setting is given twice{how}: remove one"));
        }
        (field.set)(&mut self.settings, input)
    }
}
