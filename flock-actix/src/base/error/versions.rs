//! What to do about a nest with another wire version.

use flock_proto::wire::WIRE_VERSION;

/// The version of this build.
pub(crate) const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// Why this nest can't run beside one with this wire version, and the remedy. "It" is the other nest.
pub(crate) fn other_version(wire: u8) -> String {
    let (age, remedy) = if wire < WIRE_VERSION {
        ("an older", "stop all nests of the older version, and then start the new ones")
    } else {
        ("a newer", "run that version here too, or stop all its nests before you go back")
    };
    format!(
        "it runs {age} version of Flock (wire version {wire}), which can't share a flock or a store \
         with Flock {RELEASE} (wire version {WIRE_VERSION}): {remedy}"
    )
}
