//! Three builds of a meter. The second adds the columns `count`, `fee` and `note`, and the third `twice`.
//!
//! All builds change `count` and `twice`, mostly without a change of `tens`. So these could go stale.

use flock_actix::state::StoredMap;
use flock_actix::views::{Table, View, ViewRow, view};
use flock_actix::{Builder, Flock, Hatch, Stored, species};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

macro_rules! build {
    ($module:ident, { $($state:tt)* }, { $($mark:tt)* }, [$($column:ident),*] $($options:tt)*) => {
        pub(super) mod $module {
            use super::*;

            #[derive(Default, Serialize, Deserialize, Table)]
            #[table("meters", of = Meter, index(tens), list(ByTens = (tens, id)))]
            pub(crate) struct State { $($state)* pub(crate) tens: u32 }

            #[derive(Serialize, Deserialize, Table)]
            #[table("marks", of = Meter, map)]
            pub(crate) struct Mark { $($mark)* }

            #[derive(Hatch)]
            pub(crate) struct Meter {
                state: Stored<State>,
                marks: StoredMap<u32, Mark>,
            }

            #[species("meter", id = u32)]
            impl Meter {
                pub(crate) fn set(&mut self, count: u32) {
                    self.state.write().tens = count / 10;
                    self.state.write().count = Some(count);
                    self.state.write().twice = Some(2 * count);
                }

                pub(crate) fn mark(&mut self, marks: u32) {
                    for key in 0..marks {
                        self.marks.insert(key, Mark { note: Some(key) });
                    }
                }
            }

            #[derive(ViewRow, Serialize, Deserialize)]
            pub(crate) struct Reading { #[key] id: u32, $($column: Option<u32>,)* pub(crate) tens: u32 }

            #[view("readings", of = Meter $($options)*)]
            fn readings(id: u32, state: &State) -> Reading {
                Reading { id, $($column: state.$column,)* tens: state.tens }
            }

            pub(crate) fn host(nest: Builder) -> Builder {
                nest.species::<Meter>().view::<Reading>()
            }

            pub(crate) async fn query(nest: &Flock) -> [Vec<Value>; 3] {
                [rows::<StateRow>(nest).await, rows::<ByTens>(nest).await, rows::<Reading>(nest).await]
            }
        }
    };
}

build!(
    first,
    { #[table(skip)] count: Option<u32>, #[table(skip)] twice: Option<u32>, },
    { #[table(skip)] note: Option<u32> },
    []
);
build!(
    second,
    { count: Option<u32>, #[table(skip)] twice: Option<u32>, #[serde(default = "usual_fee")] fee: u32, },
    { note: Option<u32> },
    [count],
    index(count),
    extends = "9aed34ac341bcd5f-4d518cd9-ea6a6cca"
);
build!(
    third,
    { count: Option<u32>, twice: Option<u32>, #[serde(default = "usual_fee")] fee: u32, },
    { note: Option<u32> },
    [count, twice],
    extends = "9aed34ac341bcd5f-4d518cd9-ea6a6cca",
    extends = "472efb1a2232615f-4d518cd9-c3665612"
);

const fn usual_fee() -> u32 {
    7
}

pub(super) async fn set(nest: &Flock, id: u32, count: u32) {
    use first::MeterCalls as _;
    let meter = nest.by_id::<first::Meter>(id).unwrap();
    meter.set(count).once(count.to_string()).deadline(crate::PATIENCE).await.unwrap();
}

async fn rows<V: View>(nest: &Flock) -> Vec<Value> {
    nest.view::<V>().all().await.unwrap().iter().map(|row| json!(row)).collect()
}
