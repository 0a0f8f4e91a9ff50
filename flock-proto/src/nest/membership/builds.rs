//! Decides when placement tells the builds of a program apart.
//!
//! That makes the view non-uniform, in which wakes, starts and stops cost more. Most deploys don't need
//! it, so it begins with the first bird that needs a certain build. All members then ask for it, because the
//! first may leave before the deploy is over. It ends when each species has one build again.

use std::sync::Arc;

use crate::nest::io::Io;
use crate::placement::eligibility::Builds;

/// Updates this nest's profile, and returns whether it has changed. `is_needed` says that a bird of this
/// nest waits for another build.
#[inline]
pub(crate) fn review(io: &mut Io, is_needed: bool) -> bool {
    let view = io.view();
    let asks = is_needed || view.builds() == Builds::Separated;
    let profile = &io.peers().profile;
    if profile.separates_builds == asks {
        return false;
    }
    // A large flock refreshes its view with a delay, so the view may not show the request yet.
    if !asks && view.member(view.me()).is_some_and(|me| me.profile.version < profile.version) {
        return false;
    }
    let profile = Arc::make_mut(&mut io.peers_mut().profile);
    profile.separates_builds = asks;
    profile.version += 1;
    true
}
