//! Tests of the data plane with a fake core (the state machine of a nest) and in-memory links.
//!
//! - `fake`: the fake core and links.
//! - `birds`: the birds of these tests.
//! - `polling`: ways to poll futures.
//! - `lifecycle`: birds that crash, restart or end.
//! - `batches`: birds that start together.
//! - `commands`: orders to end an instance or to merge a state into it.
//! - `dropping`: a nest whose last handle is dropped.
//! - `slow_shutdown`: birds that still run while their nest shuts down.
//! - `retries`: hatches that fail for a while.
//! - `rehatching`: birds that hatch again after another instance may have run.
//! - `moves`: birds that leave the nest, their fencing tokens, and routes.
//! - `calls`: calls within one nest.
//! - `same_thread`: calls within one thread.
//! - `own_task`: checks that handlers run in the bird's own task.
//! - `nested_calls`: calls whose handlers call other birds.
//! - `responses`: each of actix's response types works through a bird's mailbox.
//! - `remote`: calls between nests.
//! - `cast_order`: the order of casts when links end, and when a nest leaves.

mod batches;
mod birds;
mod calls;
mod cast_order;
mod commands;
#[cfg(feature = "testing")]
mod dropping;
pub(crate) mod fake;
mod lifecycle;
mod moves;
mod nested_calls;
mod own_task;
mod polling;
mod rehatching;
mod remote;
mod responses;
mod retries;
mod same_thread;
#[cfg(feature = "testing")]
mod slow_shutdown;

/// A folder that is removed on drop. The crate `harness` has one too, but isn't published with these tests.
pub(crate) struct TempDir(std::path::PathBuf);

impl TempDir {
    pub(crate) fn new() -> Self {
        let random = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), ());
        let path = std::env::temp_dir().join(format!("flock-{random:x}"));
        std::fs::create_dir(&path).expect("a folder");
        Self(path)
    }

    pub(crate) fn path(&self) -> &std::path::Path {
        &self.0
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
