//! Tells whether a keyed call repeats the first call with its key, which another build may have sent or
//! handled.

use bytes::Bytes;

use crate::base::codec::{self, MessageType};
use crate::base::error::CallError;
use crate::durable::calls::terms::Wrapped;
use crate::durable::format::receipts::{CallReceipt, ShortFormsReceipt};
use crate::engine::bird::handlers::{AcceptedMessage, Handlers};

/// The message of a keyed call, as this build sees it.
pub(crate) struct KeyedMessage<'a> {
    payload: &'a [u8],
    handlers: &'a Handlers,
    accepted: Option<&'static AcceptedMessage>,
    /// The digest that is stored in its receipt. All versions of Flock compare this.
    pub(super) digest: u64,
}

/// Whether the call is exactly the one in this receipt. If not, the comparison may need the [`ShortFormsReceipt`].
pub(super) fn is_exact(call: &Wrapped<'_>, receipt: &Bytes) -> bool {
    CallReceipt::decode(receipt)
        .is_ok_and(|first| first.digest == codec::digest(call.payload) ^ call.message.0)
}

impl<'a> KeyedMessage<'a> {
    pub(crate) fn new(call: &Wrapped<'a>, handlers: &'a Handlers) -> Self {
        let accepted = handlers.with_id(call.message);
        let skipped = accepted.map_or(&[][..], |accepted| accepted.not_compared);
        let digest = codec::digest_without(call.payload, skipped) ^ call.message.0;
        Self { payload: call.payload, handlers, accepted, digest }
    }

    /// The digests of the message without the fields that have their defaults, one for each of its wire names. Other
    /// builds recognise the message by them. `None` if they all equal `digest`.
    pub(super) fn short_forms(&self) -> Option<ShortFormsReceipt> {
        let digests = self.short_digests(self.accepted?);
        let are_needed = digests.iter().any(|digest| *digest != self.digest);
        are_needed.then_some(ShortFormsReceipt { of: self.digest, digests })
    }

    /// What this call gets, given the receipts of the first. `None` if the handler has begun, and not finished.
    pub(crate) fn outcome(
        &self,
        first: CallReceipt,
        short_forms: Option<&[u8]>,
    ) -> Option<Result<Bytes, CallError>> {
        let is_gone = matches!(first.outcome, Some(Err(CallError::Erased | CallError::Discarded)));
        let is_repeat = is_gone
            || first.digest == self.digest
            || self.accepted.is_some_and(|own| {
                self.shares_short_form(own, first.digest, short_forms)
                    || self.was_sent_as(own, first.digest)
            });
        if is_repeat { first.outcome } else { Some(Err(CallError::KeyReused)) }
    }

    fn shares_short_form(
        &self,
        own: &AcceptedMessage,
        stored: u64,
        short_forms: Option<&[u8]>,
    ) -> bool {
        let forms =
            short_forms.and_then(ShortFormsReceipt::decode).filter(|forms| forms.of == stored);
        let first = forms.map(|forms| forms.digests).unwrap_or_default();
        self.short_digests(own).iter().any(|digest| *digest == stored || first.contains(digest))
    }

    fn short_digests(&self, own: &AcceptedMessage) -> Vec<u64> {
        let message = MessageType { id: own.message_type, rewrite: own.rewrite };
        let Some(short) = message.without_defaults(self.payload) else { return Vec::new() };
        self.under_each_name(own, codec::digest_without(&short, own.not_compared)).collect()
    }

    /// Whether the `stored` digest belongs to another encoding of this message:
    ///
    /// - from before it had some of its fields,
    /// - from before some fields were left out of the comparison,
    /// - or as this build would write it.
    ///
    /// Version 0.1.4 has stored no [`ShortFormsReceipt`], so its receipts need this search.
    #[cold]
    fn was_sent_as(&self, own: &AcceptedMessage, stored: u64) -> bool {
        let is_stored =
            |digest: u64| self.under_each_name(own, digest).any(|named| named == stored);
        let had_it_without = |payload: &[u8], skipped| {
            is_stored(codec::digest_without(payload, skipped))
                || codec::had_digest(payload, skipped, is_stored)
        };
        let had_it = |payload: &[u8]| {
            had_it_without(payload, &[]) || had_it_without(payload, own.not_compared)
        };
        had_it(self.payload)
            || (own.rewrite)(self.payload).is_some_and(|rewritten| had_it(&rewritten))
    }

    fn under_each_name(&self, own: &AcceptedMessage, digest: u64) -> impl Iterator<Item = u64> {
        let names = self.handlers.all().filter(|handler| handler.message_type == own.message_type);
        names.map(move |handler| digest ^ handler.id.0)
    }
}
