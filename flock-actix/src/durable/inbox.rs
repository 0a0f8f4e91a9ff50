//! The inbox: a table into which SQL inserts calls. `store/inbox.rs` has its rows.
//!
//! One nest at a time reads the table, and sends each row to its bird as JSON. The bird removes the row in
//! the commit of its method, which the store refuses if the row is gone. So a second reader does no harm.
//!
//! - `reader`: finds the rows whose turn has come, and notes those that fail. `under_way`: limits its calls.
//! - `call`: sends a call with JSON to a bird whose species isn't known.
//! - `json`: turns that into the method's message, at the bird. `method`: encodes that.
//! - `arguments`: reads the JSON that databases and drivers write.
//! - `survey`: counts the rows, for health and the metrics. `nest_inbox`: keeps the result.
//! - `operators`: what operators read and change.
//! - `row`: [`InboxRow`](row::InboxRow), for programs that insert from Rust.
//!
//! The tests are in `tests/views/inbox.rs`.

pub(crate) mod arguments;
pub(crate) mod call;
pub(crate) mod json;
pub(crate) mod method;
pub(super) mod nest_inbox;
pub(crate) mod operators;
pub(crate) mod reader;
pub(crate) mod row;
pub(crate) mod survey;
mod under_way;

use crate::durable::tasks::Tasks;

pub(super) fn start(tasks: Tasks<'_>) {
    let Tasks { plane, storage, .. } = tasks;
    if plane.all_species().any(|species| species.has_inbox) && !storage.is_work_paused {
        tasks.spawn(reader::run(plane.clone(), storage.clone()));
    }
    tasks.spawn(survey::run(storage.clone()));
}
