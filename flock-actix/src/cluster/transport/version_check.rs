//! Refuses nests of another wire version, and fails this nest's join if it meets one.
//!
//! A refusal for the version is final for a joining nest, which would otherwise form a second flock. A nest that is
//! up only reports it. `directory::other_versions` finds the nests of the same store that can't be dialled.

use flock_proto::{DialFailure, Input, NestState};

use crate::base::error::versions::{RELEASE, other_version};
use crate::base::runtime::lock;
use crate::cluster::transport::frame::WIRE;
use crate::cluster::transport::hello::{Greeting, Reason, Refusal};
use crate::cluster::transport::links::Links;

impl Links {
    /// Reports a peer of another wire version that has dialled this nest, and returns the answer for it.
    pub(super) fn refuse_version(&self, peer: &Greeting) -> Refusal {
        let who = format!("{} at {}", peer.nest, peer.address);
        if let Err(refusal) = self.check_flock(&peer.flock) {
            self.refused(refusal.code.label(), who, refusal.why.clone());
            return refusal;
        }
        let why = other_version(peer.max);
        self.refused(Reason::VERSION.label(), who, why.clone());
        // The first nest of a flock may have no seeds. If it restarts, it learns of the others only by their dials.
        if lock(&self.open).control.is_empty() {
            self.fail_join(peer.address.as_str(), why);
        }
        let why = format!(
            "this nest runs Flock {RELEASE} (wire version {WIRE}), which can't share a flock or a \
             store with your version (wire version {}): stop all nests of one version before you \
             start those of the other",
            peer.max
        );
        Refusal::new(Reason::VERSION, why)
    }

    /// Fails this nest's join, because the nest at `address` has another wire version. Does nothing once this nest
    /// is up.
    pub(super) fn fail_join(&self, address: &str, why: String) {
        if matches!(self.view.load().my_state(), None | Some(NestState::Joining)) {
            let (address, how) = (address.to_owned(), DialFailure::Excluded);
            self.control.submit(Input::DialFailed { address, how, why });
        }
    }
}
