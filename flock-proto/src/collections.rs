//! Collections of birds' names, nests and requests.

pub(crate) mod deadline_queue;
pub(crate) mod name_map;
pub(crate) mod name_sets;
pub(crate) mod nest_map;
pub(crate) mod request_map;
pub(crate) mod sweep;

pub(crate) mod walks;
