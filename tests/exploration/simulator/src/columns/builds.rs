//! Three builds of a counter, with a table and a view. Each build shows one more copy of the count.
//!
//! All builds change both copies, mostly without a change of `tens`. So a column could go stale.

use flock_actix::views::{Table, View, ViewError, ViewRow, view};
use flock_actix::{Builder, Flock, Hatch, Stored, species};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// A row of any build.
#[derive(Debug, Deserialize)]
pub(super) struct Seen {
    pub(super) id: u64,
    pub(super) tens: u64,
    pub(super) second: Option<u64>,
    pub(super) third: Option<u64>,
}

macro_rules! build {
    ($module:ident, [$($column:ident),*] $($options:tt)*) => {
        pub(super) mod $module {
            use super::*;

            #[derive(Default, Serialize, Deserialize, Table)]
            #[table("counters", of = Counter, only(tens $(, $column)*), list(ByTens = (tens, id)))]
            struct State { tens: u64, second: Option<u64>, third: Option<u64> }

            #[derive(Hatch)]
            pub(crate) struct Counter(Stored<State>);

            #[species("counter", id = u64)]
            impl Counter {
                pub(crate) fn add(&mut self) -> u64 {
                    let count = self.0.read().second.unwrap_or(0) + 1;
                    *self.0.write() = State { tens: count / 10, second: Some(count), third: Some(count) };
                    count
                }
            }

            #[derive(ViewRow, Serialize, Deserialize)]
            struct Count { #[key] id: u64, tens: u64, $($column: Option<u64>),* }

            #[view("counts", of = Counter $($options)*)]
            fn counts(id: u64, state: &State) -> Count {
                Count { id, tens: state.tens, $($column: state.$column),* }
            }

            pub(super) fn host(nest: Builder) -> Builder {
                nest.species::<Counter>().view::<Count>()
            }

            pub(super) async fn query(nest: &Flock) -> Result<[Vec<Seen>; 3], ViewError> {
                Ok([rows::<StateRow>(nest).await?, rows::<ByTens>(nest).await?, rows::<Count>(nest).await?])
            }
        }
    };
}

build!(first, []);
build!(second, [second], extends = "764008ad687892e3-285a68e4-8a02ef38");
build!(
    third,
    [second, third],
    extends = "764008ad687892e3-285a68e4-8a02ef38",
    extends = "a6ad1650866a39f0-285a68e4-a9b3da7c"
);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Build {
    #[default]
    First,
    Second,
    Third,
}

impl Build {
    pub(super) fn host(self, nest: Builder) -> Builder {
        match self {
            Self::First => first::host(nest),
            Self::Second => second::host(nest),
            Self::Third => third::host(nest),
        }
    }

    /// The rows of the table, of its list, and of the view.
    pub(super) async fn query(self, nest: &Flock) -> Result<[Vec<Seen>; 3], ViewError> {
        match self {
            Self::First => first::query(nest).await,
            Self::Second => second::query(nest).await,
            Self::Third => third::query(nest).await,
        }
    }

    pub(super) fn has_all_columns(self, row: &Seen) -> bool {
        [row.second, row.third].iter().take(self as usize).all(Option::is_some)
    }
}

async fn rows<V: View>(nest: &Flock) -> Result<Vec<Seen>, ViewError> {
    let rows = json!(nest.view::<V>().all().await?);
    Ok(serde_json::from_value(rows).expect("each row has an id and its tens"))
}
