//! Caches a value that is costly to read. It is read in the background, and only while somebody asks for it.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// A value is kept for this many times as long as it took to read.
const KEPT_FOR: u32 = 9;

/// An error is kept only briefly, because a read that has failed after a long wait may have cost the store nothing.
const ERROR_KEPT_FOR: Duration = Duration::from_secs(1);

/// A value that expired this long ago would mislead, so it isn't returned even while the next one is being read.
const USELESS_AFTER: Duration = Duration::from_secs(60);

pub(crate) struct Cached<T>(watch::Sender<Slot<T>>);

struct Slot<T> {
    /// The last result, and when the next is due.
    last: Option<(Result<T, String>, Instant)>,
    is_reading: bool,
}

impl<T> Default for Cached<T> {
    fn default() -> Self {
        Self(watch::Sender::new(Slot { last: None, is_reading: false }))
    }
}

impl<T: Clone + Send + Sync + 'static> Cached<T> {
    /// Returns the task that reads the value, if the cached one has expired. The caller must spawn it.
    pub(crate) fn renewal<F>(&self, read: F) -> Option<impl Future<Output = ()> + Send + use<T, F>>
    where
        F: Future<Output = Result<T, String>> + Send + 'static,
    {
        let (slot, begun) = (self.0.clone(), Instant::now());
        let is_due = slot.send_if_modified(|slot| {
            slot.last.as_ref().is_none_or(|(_, due)| *due <= begun)
                && !std::mem::replace(&mut slot.is_reading, true)
        });
        is_due.then_some(async move {
            // In a task of its own, because a store of the user's may panic.
            let result = tokio::spawn(read).await.unwrap_or_else(|why| Err(why.to_string()));
            let life = if result.is_ok() { begun.elapsed() * KEPT_FOR } else { ERROR_KEPT_FOR };
            slot.send_replace(Slot {
                last: Some((result, Instant::now() + life)),
                is_reading: false,
            });
        })
    }

    /// The last value, however old, unless the last read has failed.
    pub(crate) fn last(&self) -> Option<T> {
        self.0.borrow().last.clone()?.0.ok()
    }

    /// Waits this long for a read in progress, and then returns the last result, unless that is too old.
    pub(crate) async fn within(&self, wait: Duration) -> Result<Option<T>, String> {
        let mut slot = self.0.subscribe();
        drop(tokio::time::timeout(wait, slot.wait_for(|slot| !slot.is_reading)).await);
        let last = self.0.borrow().last.clone();
        last.filter(|(_, due)| due.elapsed() < USELESS_AFTER).map(|(result, _)| result).transpose()
    }
}
