//! Stand-ins for the methods of the feature `http`, compiled when that feature is off.
//!
//! A call to one of them doesn't compile, and the error names the missing feature. Without the
//! stand-ins, the compiler would only say that there is no such method.

use crate::{Builder, Flock};

/// No type implements this trait.
#[diagnostic::on_unimplemented(
    message = "this method needs the feature `http` of flock-actix",
    label = "the feature is off",
    note = "in Cargo.toml, add `features = [\"http\"]` to the dependency flock-actix"
)]
pub trait NeedsHttpFeature {}

#[doc(hidden)]
impl Builder {
    pub fn http(self, _address: impl NeedsHttpFeature) -> Self {
        self
    }

    pub fn http_token(self, _token: impl NeedsHttpFeature) -> Self {
        self
    }

    pub fn http_hosts(self, _names: impl NeedsHttpFeature) -> Self {
        self
    }
}

#[doc(hidden)]
impl Flock {
    pub fn http_scope(&self, _path: impl NeedsHttpFeature) {}
}
