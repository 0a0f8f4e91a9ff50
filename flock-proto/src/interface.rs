//! The interface between the core (the state machine of this crate) and its driver (the code with
//! sockets and threads): inputs, effects and events.

pub(crate) mod claim;
pub(crate) mod demand;
pub(crate) mod event;
pub(crate) mod io;
