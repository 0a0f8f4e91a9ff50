//! The nests of a store of any kind.

#[macro_use]
#[path = "../common/stores.rs"]
mod stores;

use flock_actix::{Bird, Flock};

pub(crate) use crate::site::stores::Site;

impl Site {
    /// A single nest that runs this species.
    pub(crate) async fn nest<B: Bird>(&self) -> Flock {
        self.builder().species::<B>().local().await.unwrap()
    }
}
