//! [`Diversion`], the part of a bird's record that sends it to another build. `nest/birds/diversions.rs` writes it.

use crate::{BuildId, NestId};

/// Sends a bird to the build `to` if the ring would place it on one of the builds that it has `left`.
///
/// Unlike a label, it never leaves the bird without a nest: it has no effect while no nest has that build.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Diversion {
    pub(crate) to: BuildId,
    pub(crate) left: Vec<BuildId>,
    /// The nest that ran the bird when it wrote this.
    pub(crate) by: NestId,
    /// The number of that nest's last seal before then. Only later ones list the bird.
    pub(crate) after_seal: u64,
}
