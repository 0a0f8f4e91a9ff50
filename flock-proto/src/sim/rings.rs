//! A cache of hash rings that simulated nests share. Nests with the same members have the same
//! ring, and building a ring is expensive.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::Arc;

use crate::Fingerprint;
use crate::placement::eligibility::Placement;

/// The capacity of the cache: somewhat more than the number of views that exist in a flock at the
/// same time.
const KEPT: usize = 64;

/// The cached rings, the latest first.
type Rings = VecDeque<(Fingerprint, Arc<Placement>)>;

thread_local! {
    /// `None` if no simulation was created in this thread. Nests then don't share rings.
    static RINGS: RefCell<Option<Rings>> = const { RefCell::new(None) };
}

/// Starts sharing rings in this thread, with an empty cache.
pub(super) fn share() {
    RINGS.set(Some(VecDeque::new()));
}

pub(crate) fn shared_ring(view: Fingerprint, make: impl FnOnce() -> Placement) -> Arc<Placement> {
    let of_view = |rings: &Option<Rings>| {
        let known = rings.iter().flatten().find(|(of, _)| *of == view);
        known.map(|(_, ring)| ring.clone())
    };
    RINGS.with_borrow(of_view).unwrap_or_else(|| {
        let ring = Arc::new(make());
        RINGS.with_borrow_mut(|rings| {
            if let Some(rings) = rings {
                rings.truncate(KEPT - 1);
                rings.push_front((view, ring.clone()));
            }
        });
        ring
    })
}
