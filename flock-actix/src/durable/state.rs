//! The handles through which a bird reads and changes what it stores: `stored` for its state, and
//! `stored_map` for its maps. `take_over` lets it take its first state from elsewhere.

pub(crate) mod stored;
pub(crate) mod stored_map;
mod take_over;
