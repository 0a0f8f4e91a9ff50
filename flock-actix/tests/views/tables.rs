//! `#[derive(Table)]`.

mod columns;
mod disk;
mod fields;
mod long_keys;
mod map_keys;
mod planning;
mod ranges;
mod releases;
mod rounding;
mod rows;
mod sources;

use flock_actix::views::View;
use flock_actix::{Bird, Flock};
use serde_json::Value;

use crate::site::{Site, filled};

async fn nest<B: Bird>(site: &Site) -> Flock {
    site.builder().species::<B>().local().await.unwrap()
}

async fn as_json<V: View>(nest: &Flock) -> Value {
    serde_json::to_value(filled::<V>(nest).await).unwrap()
}
