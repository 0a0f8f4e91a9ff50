//! How turns send messages, and how these leave the outbox.

use std::collections::HashSet;
use std::sync::Arc;

use flock_proto::BirdName;

use crate::durable::outbox::{Load, Outbox, OutboxMessage};
use crate::durable::record::Record;
use crate::durable::reminders::StoredReminder;
use crate::durable::turns::{Books, Turns};
use crate::error::OutboxError;
use crate::store::Status;

/// Starts a task that delivers the messages to one receiver. It is called while `Turns` is borrowed,
/// so only the task may use `Turns`.
type StartRound = Box<dyn Fn(BirdName)>;

/// The deliveries of an instance.
#[derive(Default)]
pub(super) struct Post {
    start: Option<StartRound>,
    /// The receivers that have a task.
    served: HashSet<BirdName>,
    /// Whether the newest version still has messages that were delivered.
    is_untidy: bool,
    will_tidy: bool,
    has_sent: bool,
}

/// What the open turn does to the outbox.
#[derive(Default)]
pub(super) struct OpenPost {
    sent: Vec<(BirdName, OutboxMessage)>,
    given_up: Vec<(BirdName, u64)>,
}

impl OpenPost {
    pub(super) const fn is_empty(&self) -> bool {
        self.sent.is_empty() && self.given_up.is_empty()
    }
}

impl Post {
    fn serve(&mut self, to: &BirdName) {
        if let Some(start) = &self.start
            && self.served.insert(to.clone())
        {
            start(to.clone());
        }
    }
}

impl Turns {
    /// Call this when `hatch` has returned. `start` is then called for each receiver with messages
    /// that has no task.
    pub(crate) fn start_deliveries(&self, start: StartRound) {
        self.books.borrow_mut().post.start = Some(start);
        // The messages of an earlier bird of this name must not give this one a row.
        if self.has_row() {
            self.serve_all(&mut self.books.borrow_mut());
        }
    }

    /// Replaces the outbox by the one in the stored `record`, if this bird has no row yet. Those
    /// messages are from an earlier bird of this name, and `sleepers` removes them from the store.
    pub(crate) fn follow_inherited_outbox(&self, record: &[u8]) {
        if !self.has_row() && self.books.borrow().record.outbox.is_some() {
            self.books.borrow_mut().record.outbox =
                Record::decode(record).ok().and_then(|it| it.outbox);
        }
    }

    fn serve_all(&self, Books { record, post, .. }: &mut Books) {
        if let Some(outbox) = &record.outbox {
            outbox.receivers().for_each(|to| post.serve(to));
            self.note_outbox(outbox);
        }
    }

    /// Adds a message in the open turn.
    pub(crate) fn send(&self, to: &BirdName, message: OutboxMessage) -> Result<(), OutboxError> {
        let books = self.books.borrow();
        let sealed =
            books.record.outbox.iter().flat_map(|it| it.messages_to(to)).map(|it| &it.body);
        let open = books.open.post.sent.iter().filter(|it| it.0 == *to).map(|it| &it.1.body);
        let one = Load::of(sealed.chain(open).chain([&message.body]));
        Load::of(books.unsettled().chain([&message.body])).check(&self.gate, to, one)?;
        drop(books);
        self.change(|books| books.open.post.sent.push((to.clone(), message)));
        Ok(())
    }

    /// How many messages are neither delivered, nor back with their sender's handler.
    pub(crate) fn unsettled_messages(&self) -> usize {
        Load::of(self.books.borrow().unsettled()).messages
    }

    /// Whether the bird must stay awake for its outbox.
    pub(crate) fn has_post(&self) -> bool {
        let post = &self.books.borrow().post;
        !post.served.is_empty() || post.is_untidy
    }

    /// Returns the id of the outbox, and the oldest messages to a receiver once they are committed.
    /// After `None`, the receiver's task must end.
    pub(crate) async fn next_messages(
        &self,
        to: &BirdName,
        most: usize,
    ) -> Option<(u64, Vec<Arc<OutboxMessage>>)> {
        loop {
            let next = self.books.borrow().record.outbox.as_ref().and_then(|outbox| {
                let mut messages = outbox.messages_to(to).take(most).peekable();
                messages.peek()?;
                let committed = messages.take_while(|it| it.version <= self.gate.last_committed());
                Some((outbox.id, committed.cloned().collect::<Vec<_>>()))
            });
            match next {
                Some((id, messages)) if !messages.is_empty() => return Some((id, messages)),
                Some(_) if self.gate.committed(self.version.get()).await.is_ok() => {}
                _ => {
                    self.books.borrow_mut().post.served.remove(to);
                    return None;
                }
            }
        }
    }

    /// Removes the messages to a receiver up to this number. That needs no commit of its own, because
    /// the receiver recognises a repeat.
    pub(crate) fn on_delivered(&self, to: &BirdName, number: u64) {
        let books = &mut *self.books.borrow_mut();
        let Some(outbox) = &mut books.record.outbox else { return };
        outbox.remove_through(to, number);
        self.note_outbox(outbox);
        books.post.is_untidy = true;
    }

    /// Replaces a message by the reminder that returns it, in a turn of its own. Returns whether that
    /// was committed.
    pub(crate) async fn give_up(
        &self,
        to: &BirdName,
        number: u64,
        back: Option<StoredReminder>,
    ) -> bool {
        if self.is_halted() {
            return false;
        }
        self.change(|books| {
            books.open.post.given_up.push((to.clone(), number));
            if let Some(mut back) = back {
                back.setting.version = self.version.get() + 1;
                books.put_reminder(&back.name.clone(), [back]);
            }
        });
        let committed = self.committed();
        self.end_poll();
        !self.is_halted() && committed.await.is_ok()
    }

    /// Commits the removal of delivered messages after `pause`, unless a turn does so meanwhile.
    pub(crate) async fn tidy_after(&self, pause: impl Future<Output = ()>) {
        if std::mem::replace(&mut self.books.borrow_mut().post.will_tidy, true) {
            return;
        }
        pause.await;
        self.books.borrow_mut().post.will_tidy = false;
        if self.books.borrow().post.is_untidy && self.status() == Status::Live && !self.is_halted()
        {
            self.change(|books| books.open.touches = true);
        }
    }

    pub(super) fn seal_post(&self, books: &mut Books, is_new_version: bool, open: OpenPost) {
        books.post.is_untidy &= !is_new_version;
        if is_new_version && self.version.get() == 1 {
            self.serve_all(books);
        }
        if open.is_empty() {
            return;
        }
        let outbox =
            books.record.outbox.get_or_insert_with(|| Outbox::new(self.gate.storage().random()));
        for (to, number) in open.given_up {
            outbox.remove_through(&to, number);
        }
        for (to, message) in open.sent {
            if !std::mem::replace(&mut books.post.has_sent, true) {
                outbox.skip_numbers(self.gate.storage().earliest_time());
            }
            books.post.serve(&to);
            outbox.push(to, OutboxMessage { version: self.version.get(), ..message });
        }
        self.note_outbox(outbox);
    }

    fn note_outbox(&self, outbox: &Outbox) {
        if !self.is_closed.get() {
            self.gate.storage().outboxes.note(self.gate.id(), Some(outbox));
        }
    }
}

impl Books {
    /// The messages that count towards the outbox's limit.
    fn unsettled(&self) -> impl Iterator<Item = &bytes::Bytes> {
        let sealed = self.record.outbox.iter().flat_map(|it| it.messages()).map(|it| &it.body);
        let returns = self.record.reminders.returns().flat_map(|it| &it.value).map(|it| &it.bytes);
        sealed.chain(returns).chain(self.open.post.sent.iter().map(|(_, message)| &message.body))
    }
}
