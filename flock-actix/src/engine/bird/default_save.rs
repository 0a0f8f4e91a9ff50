//! Tells whether a species has its own `before_end` or `before_idle_end`. Rust can't show at compile time whether a
//! trait's default method was replaced, so the defaults leave a mark when they run.

use std::cell::Cell;

use actix::ResponseFuture;

type Save = ResponseFuture<anyhow::Result<()>>;

thread_local! {
    static HAS_RUN: Cell<bool> = const { Cell::new(false) };
}

/// The default of both hooks, which saves nothing.
pub(super) fn run() -> Save {
    HAS_RUN.set(true);
    Box::pin(std::future::ready(Ok(())))
}

/// Calls a hook, and also returns whether the species has its own.
pub(crate) fn detect(hook: impl FnOnce() -> Save) -> (Save, bool) {
    HAS_RUN.set(false);
    let save = hook();
    (save, !HAS_RUN.get())
}
