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
    let Some(profile) = io.peers().profile.as_ref().filter(|own| own.separates_builds != asks)
    else {
        return false;
    };
    // A large flock refreshes its view with a delay, so the view may not show the request yet.
    let shown = view.member(view.me()).and_then(|me| me.profile.as_ref());
    if !asks && shown.is_some_and(|shown| shown.version < profile.version) {
        return false;
    }
    let Some(profile) = io.peers_mut().profile.as_mut().map(Arc::make_mut) else { return false };
    profile.separates_builds = asks;
    profile.version += 1;
    io.announce_profile();
    true
}
