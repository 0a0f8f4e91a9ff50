//! The number and age of the messages of this nest's birds, for metrics.

use std::collections::HashMap;
use std::sync::Mutex;

use crate::durable::outbox::Outbox;
use crate::runtime::lock;

/// For each instance with messages: their number, and when the oldest was sent.
#[derive(Debug, Default)]
pub(crate) struct Backlog(Mutex<HashMap<i64, (usize, i64)>>);

impl Backlog {
    /// Notes the outbox of an instance. `None` if the instance has ended.
    pub(crate) fn note(&self, instance: i64, outbox: Option<&Outbox>) {
        let figures = outbox.and_then(|it| Some((it.messages().count(), it.oldest()?)));
        match figures {
            Some(figures) => lock(&self.0).insert(instance, figures),
            None => lock(&self.0).remove(&instance),
        };
    }

    /// The number of all messages, and when the oldest was sent.
    #[cfg(feature = "metrics")]
    pub(crate) fn sum(&self) -> (usize, Option<i64>) {
        let all = lock(&self.0);
        (all.values().map(|(count, _)| count).sum(), all.values().map(|(_, at)| *at).min())
    }
}
