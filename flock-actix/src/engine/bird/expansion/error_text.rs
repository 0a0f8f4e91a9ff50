//! Finds the `Err` in what a method returns, by its type, so that aliases of `Result` work.
//!
//! The expansion calls `(&&&&Output(&output)).flock_error_text()`. The compiler removes one reference
//! after the other, and so takes the first trait of this file that applies ("autoref specialisation").

use std::any::type_name;
use std::fmt::{Debug, Display};

use crate::cluster::delivery::reminders::due::Retry;

/// What a method has returned.
#[derive(Debug)]
pub struct Output<'a, T>(pub &'a T);

/// For an error with `Display`.
pub trait ByDisplay {
    /// Returns the text of the error, if there is one.
    fn flock_error_text(&self) -> Option<String>;
}

impl<T, E: Display> ByDisplay for &&&Output<'_, Result<T, E>> {
    #[inline]
    fn flock_error_text(&self) -> Option<String> {
        self.0.as_ref().err().map(|error| format!("{error:#}"))
    }
}

// `Retry` can't implement `Display`.
impl<T> ByDisplay for &&&Output<'_, Result<T, Retry>> {
    #[inline]
    fn flock_error_text(&self) -> Option<String> {
        self.0.as_ref().err().map(|retry| retry.reason().to_owned())
    }
}

/// For an error with `Debug`.
pub trait ByDebug {
    /// Returns the text of the error, if there is one.
    fn flock_error_text(&self) -> Option<String>;
}

impl<T, E: Debug> ByDebug for &&Output<'_, Result<T, E>> {
    #[inline]
    fn flock_error_text(&self) -> Option<String> {
        self.0.as_ref().err().map(|error| format!("{error:?}"))
    }
}

/// For any other error.
pub trait ByName {
    /// Returns the name of the error's type, if there is an error.
    fn flock_error_text(&self) -> Option<String>;
}

impl<T, E> ByName for &Output<'_, Result<T, E>> {
    #[inline]
    fn flock_error_text(&self) -> Option<String> {
        self.0.is_err().then(|| type_name::<E>().to_owned())
    }
}

/// For all types but `Result`.
pub trait NoError {
    /// Returns `None`.
    #[inline]
    fn flock_error_text(&self) -> Option<String> {
        None
    }
}

impl<T> NoError for Output<'_, T> {}
