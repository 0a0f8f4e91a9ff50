//! A bird whose state and map have any size.

use flock_actix::calls::CallError;
use flock_actix::state::StoredMap;
use flock_actix::views::{ViewRow, view};
use flock_actix::{BirdRef, Builder, Flock, Hatch, Stored, species};
use harness::PATIENCE;
use serde::{Deserialize, Serialize};

use crate::helpers::FLOCK;

#[derive(Hatch)]
pub(crate) struct Shelf {
    state: Stored<(u64, String)>,
    books: StoredMap<u32, String>,
}

#[species("shelf", id = u64)]
impl Shelf {
    pub(crate) fn count(&mut self) -> u64 {
        let mut state = self.state.write();
        state.0 += 1;
        state.0
    }

    pub(crate) fn label(&mut self, text: String) {
        self.state.write().1 = text;
    }

    pub(crate) fn stock(&mut self, first: u32, books: u32, bytes: usize) {
        (first..first + books).for_each(|key| _ = self.books.insert(key, "x".repeat(bytes)));
    }

    /// The length of the label, and the number of books.
    pub(crate) fn sizes(&self) -> (usize, usize) {
        (self.state.read().1.len(), self.books.read().len())
    }
}

#[derive(ViewRow, Serialize, Deserialize)]
pub(crate) struct Counts {
    #[key]
    id: u64,
    count: u64,
}

#[view("counts", of = Shelf)]
fn counts(id: u64, state: &(u64, String)) -> Counts {
    Counts { id, count: state.0 }
}

pub(crate) fn with_view(url: &str) -> Builder {
    Flock::builder(FLOCK).store(url).species::<Shelf>().view::<Counts>()
}

pub(crate) async fn nest(url: &str) -> Flock {
    Flock::builder(FLOCK).store(url).species::<Shelf>().local().await.unwrap()
}

pub(crate) fn shelf(nest: &Flock, id: u64) -> BirdRef<Shelf> {
    nest.by_id::<Shelf>(id).unwrap()
}

/// Sends the call at once.
pub(crate) fn count(nest: &Flock, id: u64) -> impl Future<Output = Result<u64, CallError>> + use<> {
    shelf(nest, id).count().deadline(PATIENCE).at_once()
}
