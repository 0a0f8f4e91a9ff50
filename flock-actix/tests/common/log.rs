//! A `tracing` subscriber whose lines a test can read.
#![allow(dead_code, reason = "each test program uses its own part of it")]

use std::fmt::Write as _;
use std::sync::{Arc, Mutex};
use std::thread::{self, ThreadId};
use std::time::Duration;

use tokio::time::Instant;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

use super::PATIENCE;

/// Keeps each wanted line, with all its fields.
#[derive(Clone)]
pub(crate) struct Log {
    wanted: fn(&Metadata<'_>) -> bool,
    lines: Arc<Mutex<Vec<(ThreadId, String)>>>,
}

impl Log {
    pub(crate) fn of(wanted: fn(&Metadata<'_>) -> bool) -> Self {
        Self { wanted, lines: Arc::default() }
    }

    /// Makes this the subscriber of the whole process.
    pub(crate) fn installed(self) -> Self {
        tracing::subscriber::set_global_default(self.clone()).expect("no other is installed");
        self
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        self.lines_of(|_| true)
    }

    /// Leaves out the lines of other tests, and those of the threads of real nests.
    pub(crate) fn lines_of_this_thread(&self) -> Vec<String> {
        self.lines_of(|writer| writer == thread::current().id())
    }

    fn lines_of(&self, is_wanted: impl Fn(ThreadId) -> bool) -> Vec<String> {
        let lines = self.lines.lock().expect("the lock isn't poisoned");
        lines
            .iter()
            .filter(|(writer, _)| is_wanted(*writer))
            .map(|(_, line)| line.clone())
            .collect()
    }

    pub(crate) async fn wait_for(&self, words: &str) {
        let begun = Instant::now();
        while !self.lines().iter().any(|line| line.contains(words)) {
            assert!(begun.elapsed() < PATIENCE, "no {words} in {:#?}", self.lines());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        let _ = write!(self.0, "{}={value:?} ", field.name());
    }
}

impl Subscriber for Log {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        (self.wanted)(metadata)
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut line = Line(String::new());
        event.record(&mut line);
        self.lines.lock().expect("the lock isn't poisoned").push((thread::current().id(), line.0));
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
