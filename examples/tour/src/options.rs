//! Parses command lines by hand. A dozen options across three programs don't justify a library.

use std::str::FromStr;

/// The remaining arguments of a command line.
#[derive(Debug)]
pub struct Words {
    rest: std::vec::IntoIter<String>,
}

/// What is wrong with a command line, as a message for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Misuse(pub String);

impl std::fmt::Display for Misuse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Misuse {}

impl Words {
    /// The arguments of this process, without the program's name.
    pub fn of_this_process() -> Self {
        // Bytes that aren't valid UTF-8 are replaced by `�`. Names and paths with such bytes aren't
        // supported.
        let words: Vec<_> =
            std::env::args_os().skip(1).map(|w| w.to_string_lossy().into_owned()).collect();
        Self::from(words)
    }

    /// Takes the next argument, which is the value of `option`.
    pub fn value(&mut self, option: &str) -> Result<String, Misuse> {
        self.next().ok_or_else(|| Misuse(format!("{option} needs a value")))
    }

    /// Takes the next argument, which is the value of `option`, and parses it.
    pub fn parse<T: FromStr>(&mut self, option: &str) -> Result<T, Misuse>
    where
        T::Err: std::fmt::Display,
    {
        let word = self.value(option)?;
        word.parse().map_err(|e| Misuse(format!("{option} {word}: {e}")))
    }
}

impl From<Vec<String>> for Words {
    fn from(words: Vec<String>) -> Self {
        Self { rest: words.into_iter() }
    }
}

impl Iterator for Words {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        self.rest.next()
    }
}

/// Prints the error, suggests `--help`, and returns exit status 2.
pub fn misused(program: &str, misuse: &Misuse) -> std::process::ExitCode {
    eprintln!("{program}: {misuse}\nTry --help.");
    std::process::ExitCode::from(2)
}
