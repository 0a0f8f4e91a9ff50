//! Splits large messages into parts. A browser's script sees a message only when it is complete, and a ping can't
//! overtake one. So during a large message on a slow link, both ends would think that the connection is dead.

use std::mem::take;

use bytes::Bytes;

use crate::web::socket::protocol::{Close, Message};

const MAX_PART: usize = 64 << 10;

pub(super) struct Parts {
    /// Whether the client can join parts.
    are_understood: bool,
    /// What is left of the current message.
    rest: Bytes,
}

impl Parts {
    pub(super) const fn new(are_understood: bool) -> Self {
        Self { are_understood, rest: Bytes::new() }
    }

    /// Returns the message, or its first part.
    pub(super) fn begin(&mut self, message: Bytes) -> Result<Bytes, Close> {
        if self.are_understood && message.len() > MAX_PART {
            self.cut(&message)
        } else {
            Ok(message)
        }
    }

    fn cut(&mut self, text: &Bytes) -> Result<Bytes, Close> {
        // The limit may lie within a character.
        let head = text[..text.len().min(MAX_PART)].utf8_chunks().next();
        let head = head
            .map(|chunk| chunk.valid())
            .filter(|head| !head.is_empty())
            .ok_or(Close::FAILURE)?;
        self.rest = text.slice(head.len()..);
        let part: Message<'_> = Message::Part { text: head, last: self.rest.is_empty() };
        Ok(part.json()?)
    }
}

/// The further parts of the current message.
impl Iterator for Parts {
    type Item = Result<Bytes, Close>;

    fn next(&mut self) -> Option<Self::Item> {
        let rest = take(&mut self.rest);
        (!rest.is_empty()).then(|| self.cut(&rest))
    }
}
