//! [`Diversion`], the part of a bird's record that sends it to another build. `nest/birds/diversions.rs` writes it.

use crate::{BuildId, NestId};

/// An override of placement: if the ring would place the bird on a nest with one of the builds in
/// `left`, the bird runs on a nest with the build `to` instead.
///
/// Unlike a label, it never leaves the bird without a nest: it has no effect while no nest has that build.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Diversion {
    pub(crate) to: BuildId,
    pub(crate) left: Vec<BuildId>,
    /// The nest that wrote this diversion. It ran the bird at that time.
    pub(crate) by: NestId,
    /// The sequence number of the last seal that this nest had sent when it wrote the diversion.
    /// Only later seals list the bird for its new owner.
    pub(crate) after_seal: u64,
}
