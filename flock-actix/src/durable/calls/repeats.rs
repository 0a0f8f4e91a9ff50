//! Recognises the repeat of a keyed call that another build has sent or handled first.

use crate::bird::handlers::Handlers;
use crate::codec;
use crate::durable::calls::terms::Wrapped;

/// Whether a message with the `stored` digest was this one: under any of its wire names, before it had
/// some of its fields, before some were left out of the comparison, or as this build would write it.
#[cold]
pub(crate) fn was_sent_as(handlers: &Handlers, call: &Wrapped<'_>, stored: u64) -> bool {
    let Some(own) = handlers.with_id(call.message) else { return false };
    let names = || handlers.all().filter(|it| it.message_type == own.message_type);
    let is_stored = |digest: u64| names().any(|it| digest ^ it.id.0 == stored);
    let had_it_without = |payload: &[u8], skipped| {
        is_stored(codec::digest_without(payload, skipped))
            || codec::had_digest(payload, skipped, is_stored)
    };
    let had_it =
        |payload: &[u8]| had_it_without(payload, &[]) || had_it_without(payload, own.not_compared);
    had_it(call.payload) || (own.rewrite)(call.payload).is_some_and(|it| had_it(&it))
}
