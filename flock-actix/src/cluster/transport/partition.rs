//! Network partitions for tests.
//!
//! A cut link stays open but silent: nothing is read from its socket or written to it, as if the
//! network lost every packet. Data that was being sent arrives after the partition heals, or never
//! if the protocol core closes the link first.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::base::runtime::watched::Watched;

/// The nests that this nest is cut off from.
#[derive(Debug, Default)]
pub(crate) struct Partition {
    /// Whether `cut` contains any nests. Checked first for each frame, because reading `cut` takes
    /// a lock.
    is_on: AtomicBool,
    /// Names and addresses of nests.
    cut: Watched<BTreeSet<String>>,
}

impl Partition {
    /// Cuts this nest off from the nests with these names and addresses.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn cut(&self, nests: impl IntoIterator<Item = String>) {
        self.is_on.store(true, Ordering::Release);
        self.cut.change(|cut| cut.extend(nests));
    }

    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn heal(&self) {
        self.is_on.store(false, Ordering::Release);
        self.cut.set(BTreeSet::new());
    }

    /// Whether any nest is cut off. Builds without the feature `testing` skip the check.
    #[inline]
    pub(super) fn is_on(&self) -> bool {
        cfg!(any(test, feature = "testing")) && self.is_on.load(Ordering::Acquire)
    }

    /// Whether this nest is cut off from the nest with this name or address.
    #[inline]
    pub(crate) fn is_cut(&self, nest: &str) -> bool {
        self.is_on() && self.cut.borrow().contains(nest)
    }

    pub(crate) async fn healed(&self, nest: &str) {
        if self.is_cut(nest) {
            self.cut.wait_for(|cut| !cut.contains(nest)).await;
        }
    }
}
