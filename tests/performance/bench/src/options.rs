//! Parses the command line of a bench.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// What is wrong with a command line, as a message for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Misuse(pub String);

impl fmt::Display for Misuse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Misuse {}

/// The options of a bench, with defaults for those not given.
#[derive(Clone, Debug)]
pub struct Options {
    json: bool,
    values: BTreeMap<&'static str, String>,
    given: BTreeMap<&'static str, String>,
}

impl Options {
    /// Parses the arguments after the bench's name. An option with an empty default is a switch,
    /// and takes no value.
    pub(super) fn parse(
        known: &'static [(&'static str, &'static str)],
        words: impl IntoIterator<Item = String>,
    ) -> Result<Self, Misuse> {
        let (mut json, mut given) = (false, BTreeMap::new());
        let mut words = words.into_iter();
        while let Some(word) = words.next() {
            if word == "--json" {
                json = true;
                continue;
            }
            let option = known.iter().find(|(name, _)| *name == word);
            let (name, default) =
                option.ok_or_else(|| Misuse(format!("unknown option: {word}")))?;
            let value = if default.is_empty() {
                "yes".to_owned()
            } else {
                words.next().ok_or_else(|| Misuse(format!("{name} needs a value")))?
            };
            given.insert(*name, value);
        }
        let values = known.iter().map(|(name, default)| (*name, (*default).to_owned())).collect();
        Ok(Self { json, values, given })
    }

    /// Whether to print the figures as JSON.
    pub const fn json(&self) -> bool {
        self.json
    }

    /// Whether the option was given on the command line.
    pub fn is_given(&self, name: &str) -> bool {
        self.given.contains_key(name)
    }

    /// The value of an option, or its default if the option wasn't given.
    pub fn text(&self, name: &str) -> &str {
        self.given.get(name).or_else(|| self.values.get(name)).map_or("", String::as_str)
    }

    /// The value of an option (or its default), parsed as a `T`.
    ///
    /// # Errors
    /// If the value can't be parsed.
    pub fn get<T: FromStr>(&self, name: &str) -> Result<T, Misuse>
    where
        T::Err: fmt::Display,
    {
        let text = self.text(name);
        text.parse().map_err(|e| Misuse(format!("{name} {text}: {e}")))
    }

    /// Parses an option that is a number of seconds.
    pub(super) fn seconds(&self, name: &str) -> Result<Duration, Misuse> {
        Duration::try_from_secs_f64(self.get(name)?).map_err(|why| Misuse(format!("{name}: {why}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN: &[(&str, &str)] = &[("--nests", "5"), ("--keep", "")];

    fn parse(words: &str) -> Result<Options, Misuse> {
        Options::parse(KNOWN, words.split_whitespace().map(str::to_owned))
    }

    #[test]
    fn missing_options_have_their_defaults() {
        let options = parse("--json").expect("the options are valid");
        assert!(options.json() && !options.is_given("--keep"));
        assert_eq!(options.get::<u32>("--nests"), Ok(5));
        assert_eq!(parse("--nests 7 --keep").and_then(|o| o.get::<u32>("--nests")), Ok(7));
    }

    #[test]
    fn invalid_options_are_errors() {
        for words in ["--nest 5", "--nests", "5"] {
            assert!(parse(words).is_err(), "{words}");
        }
        assert!(parse("--nests many").is_ok_and(|o| o.get::<u32>("--nests").is_err()));
    }
}
