//! The outcome of each name in a bulk request.

use std::fmt;

use crate::base::error::RequestError;

/// The outcome of each name in a bulk request, in the order in which the names were given. Returned
/// by [`Flock::start_many`](crate::Flock::start_many),
/// [`Flock::stop_many`](crate::Flock::stop_many) and
/// [`Flock::revive_all`](crate::Flock::revive_all).
#[derive(Clone, Debug)]
#[must_use = "some names may have failed"]
pub struct Outcomes<T> {
    each: Vec<(String, Result<T, RequestError>)>,
}

impl<T> Outcomes<T> {
    pub(super) const fn new(each: Vec<(String, Result<T, RequestError>)>) -> Self {
        Self { each }
    }

    /// Returns how many names were given.
    pub const fn len(&self) -> usize {
        self.each.len()
    }

    /// Whether no name was given.
    pub const fn is_empty(&self) -> bool {
        self.each.is_empty()
    }

    /// Whether all requests succeeded. True if no name was given.
    pub fn all_ok(&self) -> bool {
        self.each.iter().all(|(_, outcome)| outcome.is_ok())
    }

    /// Returns the results of all requests, or a single error if any request failed. Use it with
    /// `?`.
    ///
    /// # Errors
    /// [`SomeFailed`] if any request failed. It lists the names and causes.
    pub fn into_result(self) -> Result<Vec<T>, SomeFailed> {
        let of = self.each.len();
        let (mut all, mut failed) = (Vec::with_capacity(of), Vec::new());
        for (name, outcome) in self.each {
            match outcome {
                Ok(one) => all.push(one),
                Err(error) => failed.push((name, error)),
            }
        }
        if failed.is_empty() { Ok(all) } else { Err(SomeFailed { failed, of }) }
    }

    /// Iterates over the names and their outcomes.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &Result<T, RequestError>)> {
        self.each.iter().map(|(name, outcome)| (name.as_str(), outcome))
    }

    /// Iterates over the requests that succeeded: their names and results.
    pub fn ok(&self) -> impl Iterator<Item = (&str, &T)> {
        self.iter().filter_map(|(name, outcome)| Some((name, outcome.as_ref().ok()?)))
    }

    /// Iterates over the requests that failed: their names and errors.
    pub fn failed(&self) -> impl Iterator<Item = (&str, &RequestError)> {
        self.iter().filter_map(|(name, outcome)| Some((name, outcome.as_ref().err()?)))
    }
}

impl<T> IntoIterator for Outcomes<T> {
    type Item = (String, Result<T, RequestError>);
    type IntoIter = std::vec::IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.each.into_iter()
    }
}

/// The error for a bulk request in which at least one name failed.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub struct SomeFailed {
    /// The names that failed and their errors, in input order.
    pub failed: Vec<(String, RequestError)>,
    /// How many names were given.
    pub of: usize,
}

// Prints the same summary as `Display`. `unwrap` and `main` print errors with `Debug`, and a
// derived impl could list thousands of names.
impl fmt::Debug for SomeFailed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for SomeFailed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} failed", self.failed.len(), self.of)?;
        // Rollback errors are never the root cause: some other failure triggered the rollback.
        let is_cause = |e: &RequestError| {
            !matches!(e, RequestError::RolledBack | RequestError::NotRolledBack(_))
        };
        let cause = self.failed.iter().find(|(_, error)| is_cause(error));
        match cause.or_else(|| self.failed.first()) {
            Some((name, error)) => write!(f, "; first cause: {name:?}: {error}"),
            None => Ok(()),
        }
    }
}
