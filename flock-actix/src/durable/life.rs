//! What happens to a row before and after the instances of its bird.

pub(crate) mod footprint;
pub(crate) mod loaded;
pub(crate) mod row_end;
pub(crate) mod stored_bird;
