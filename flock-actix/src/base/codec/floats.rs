//! Finds the floats that JSON can't hold.

use serde::Serialize;

use crate::base::codec::walk::{Visitor, Walk};

/// Returns a NaN or an infinity within the value.
pub(crate) fn find_non_finite<T: Serialize>(value: &T) -> Option<f64> {
    let mut walk = Walk(NonFinite(None));
    let _ = walk.visit(value);
    walk.0.0
}

struct NonFinite(Option<f64>);

impl Visitor for NonFinite {
    fn on_float(&mut self, float: f64) {
        self.0 = self.0.or(Some(float).filter(|float| !float.is_finite()));
    }
}
