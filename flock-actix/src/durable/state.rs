//! The handles through which a bird reads and changes what it stores.

pub(crate) mod stored;
pub(crate) mod stored_map;
