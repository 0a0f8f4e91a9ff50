//! The struct that the states of the durable benches are made of.

use serde::{Deserialize, Serialize};

/// Has about 72 bytes when it is encoded.
#[derive(Serialize, Deserialize)]
pub(crate) struct Item {
    id: u64,
    pub(crate) title: String,
    done: bool,
    tags: Vec<String>,
    pub(crate) price: u32,
}

impl Item {
    pub(crate) fn new(id: u64) -> Self {
        let (title, tags) =
            (format!("item number {id} of the list"), vec!["a".into(), "bb".into()]);
        Self { id, title, done: false, tags, price: 1 }
    }
}
