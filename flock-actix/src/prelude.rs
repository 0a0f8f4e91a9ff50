//! What most files with birds need: `use flock_actix::prelude::*;`.
//!
//! You can import it beside `actix::prelude`. Import the types of [jobs](crate::jobs) and [views](crate::views) from
//! their own modules.

#[doc(no_inline)]
pub use crate::birds::Clock;
#[doc(no_inline)]
pub use crate::calls::CallError;
#[doc(no_inline)]
pub use crate::feeds::{Feed, Publishes};
#[doc(no_inline)]
pub use crate::in_memory::Migrate;
#[doc(no_inline)]
pub use crate::reminders::{Due, Reminder};
#[doc(no_inline)]
pub use crate::state::StoredMap;
#[doc(no_inline)]
pub use crate::{
    Bird, BirdRef, Call, Cast, Flock, Hatch, Hatching, MethodError, Stored, bird, species,
};
