//! The HTTP routes, their parameters, and the fields of their JSON. Later versions may add more.
//!
//! Each subject has a test that uses its routes, and a JSON file with the shapes of their responses. `shapes` compares
//! these, and `client` makes the requests.

pub(crate) mod activity;
pub(crate) mod causes;
pub(crate) mod client;
mod cluster;
pub(crate) mod durable_birds;
pub(crate) mod jobs_and_inbox;
pub(crate) mod patches;
pub(crate) mod repairs;
mod shapes;
