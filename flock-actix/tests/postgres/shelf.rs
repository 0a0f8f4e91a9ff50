//! A bird whose state and map have any size.

use flock_actix::{BirdRef, CallError, Flock, Hatch, Stored, StoredMap, species};
use harness::PATIENCE;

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
