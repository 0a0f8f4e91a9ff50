//! Starting, stopping and finding birds: what these methods of [`Flock`](crate::Flock) return.

pub use flock_proto::{Cause, Dot, Hlc};

pub use crate::api::bulk::{Outcomes, SomeFailed, StartMany};
pub use crate::api::info::{BirdInfo, Whereabouts};
pub use crate::api::repairs::EachBird;
pub use crate::api::request::{Request, ReviveAll, Start, StartOrGet, StopMany};
pub use crate::base::error::RequestError;
