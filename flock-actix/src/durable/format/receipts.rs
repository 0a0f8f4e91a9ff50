//! What the store notes about keyed calls, outbox messages and requests that have taken effect, so that their
//! repeats are recognised. `docs/internals/formats.md` specifies the format.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::{BirdName, SpeciesId};
use xxhash_rust::xxh3::xxh3_128;

use crate::base::collections::btree_map;
use crate::base::error::CallError;
use crate::store::inbox::RowId;
use crate::store::{Changes, MARKER_LIFE, Receipt};

/// How long a receiver remembers an outbox after the last message from it.
pub(crate) const OUTBOX_RECEIPT_LIFE: Duration = Duration::from_secs(30 * 86_400);

/// How long a [`RequestReceipt`] is stored. That is far longer than any request is retried.
const REQUEST_RECEIPT_LIFE: Duration = Duration::from_secs(86_400);

/// A deletion marker's receipt is read only together with the deletion marker. It lives twice as long, in case the
/// deletion marker is removed late.
const MARKER_RECEIPT_LIFE: Duration = MARKER_LIFE.saturating_mul(2);

/// How long the store remembers that a name has had its first bird. This is the longest lifetime that a store accepts.
const TAKE_OVER_LIFE: Duration = Duration::from_secs(100 * 365 * 86_400);

const ANSWERED: u8 = 0;
const BEGUN: u8 = 255;

/// Begins the key of each `ask`, so that its receiver can tell it from a client's keyed call.
pub(crate) const ASK_PREFIX: &str = "ask-";

/// The ranges of the receipts for outbox messages and asks, on whose effects other birds rely.
pub(crate) const FROM_BIRDS: [(&[u8], &[u8]); 2] = [OutboxReceipt::KEYS, (b"kask-", b"kask.")];

pub(crate) fn is_from_bird(receipt_key: &[u8]) -> bool {
    FROM_BIRDS.iter().any(|(prefix, _)| receipt_key.starts_with(prefix))
}

/// The keys of all pieces of kept copies lie between these two.
pub(crate) const OF_COPIES: (&[u8], &[u8]) = (b"c", b"d");

pub(crate) fn is_part_of_copy(receipt_key: &[u8]) -> bool {
    receipt_key.starts_with(OF_COPIES.0)
}

pub(crate) struct CallReceipt {
    pub(crate) digest: u64,
    /// The encoded answer, or the error that all repeats get. `None` until the handler has finished.
    pub(crate) outcome: Option<Result<Bytes, CallError>>,
}

/// A second receipt of a keyed call, by which builds with other fields or wire names recognise a repeat. It has the
/// digests of the message's short form, which is the message without the fields that have their default.
///
/// It is stored in the form of an erased call's receipt.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ShortFormsReceipt {
    /// The digest in the call's own receipt.
    pub(crate) of: u64,
    /// The digest of the message's short form, under each of its wire names.
    pub(crate) digests: Vec<u64>,
}

/// The receipt that a keyed transaction leaves on a bird that it has changed, if another bird stores the key's own
/// receipt.
///
/// It has the form of a [`CallReceipt`], so a restore by any version of Flock discards it with the bird's changes. A
/// repeat of the transaction then learns that this part was lost.
pub(crate) struct ChangedBirdReceipt;

/// Lists the birds that a keyed transaction has changed without naming them in advance, so that a repeat can check
/// their receipts. The bird that stores the key has this in place of a [`ChangedBirdReceipt`].
///
/// Like [`ShortFormsReceipt`], it looks like the receipt of an erased call.
pub(crate) struct UnnamedBirdsReceipt(pub(crate) Vec<(BirdName, SpeciesId)>);

/// The receipt for the messages from one outbox. It has the number of the last message that was handled or withdrawn.
/// All earlier messages are finished, too.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OutboxReceipt {
    pub(crate) number: u64,
    /// Whether that message was withdrawn by its sender, and not handled.
    pub(crate) is_withdrawn: bool,
}

/// A request that has taken effect on a name. The row can't tell that for long, because the next bird
/// of the name replaces it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RequestReceipt {
    /// The start request with this key has created its bird. Written again when the bird ends.
    Start(u64),
    Deletion(u64),
    /// The name's deletion marker was written by a build that writes these receipts.
    Marker,
    /// The same for a deletion marker that stays until its outbox is delivered.
    MarkerWithOutbox,
    /// The name has had a bird whose `hatch` could take its first state from elsewhere.
    TakeOver,
}

impl RequestReceipt {
    pub(crate) fn key(self) -> Bytes {
        let (kind, id) = match self {
            Self::Start(key) => (b"s", key),
            Self::Deletion(request) => (b"d", request),
            Self::Marker | Self::MarkerWithOutbox => (b"m", 0),
            Self::TakeOver => (b"t", 0),
        };
        [&kind[..], &id.to_le_bytes()].concat().into()
    }

    pub(crate) fn changes(self) -> Changes {
        let life = match self {
            Self::Start(_) | Self::Deletion(_) | Self::MarkerWithOutbox => REQUEST_RECEIPT_LIFE,
            Self::Marker => MARKER_RECEIPT_LIFE,
            Self::TakeOver => TAKE_OVER_LIFE,
        };
        let receipt = Receipt { value: Bytes::from_static(&[1]), life };
        Changes { receipts: btree_map([(self.key(), receipt)]), ..Changes::default() }
    }
}

/// The receipt of a row of the inbox. The same commit deletes the row, so only a nest that has read the row just before
/// can send it again.
pub(crate) fn of_inbox_row(row: &RowId) -> (Bytes, Receipt) {
    let receipt = Receipt { value: Bytes::from_static(&[1]), life: REQUEST_RECEIPT_LIFE };
    ([&b"i"[..], &row.key].concat().into(), receipt)
}

impl CallReceipt {
    pub(crate) fn key(key: &[u8]) -> Bytes {
        [b"k", key].concat().into()
    }

    pub(crate) fn encode(&self, life: Duration) -> Receipt {
        let (code, body) = match &self.outcome {
            None => (BEGUN, &[][..]),
            Some(Ok(answer)) => (ANSWERED, &answer[..]),
            Some(Err(error)) => {
                let (code, text) = error.to_stored();
                (code, text.as_bytes())
            }
        };
        Receipt { value: [&self.digest.to_le_bytes()[..], &[code], body].concat().into(), life }
    }

    /// What is left after an erasure. The digest goes, too, since it could confirm a guess at the
    /// message.
    pub(crate) const ERASED: Self = Self { digest: 0, outcome: Some(Err(CallError::Erased)) };

    /// What is left after a restore has gone back to before the call.
    pub(crate) const DISCARDED: Self = Self { digest: 0, outcome: Some(Err(CallError::Discarded)) };

    /// The keys of all such receipts lie between these two.
    pub(crate) const KEYS: (&[u8], &[u8]) = (b"k", b"l");

    pub(crate) fn decode(value: &Bytes) -> Result<Self, CallError> {
        let (digest, code) = head(value)?;
        let body = value.slice(9..);
        let outcome = match code {
            BEGUN => None,
            ANSWERED => Some(Ok(body)),
            code => Some(Err(CallError::from_stored(code, &String::from_utf8_lossy(&body)))),
        };
        Ok(Self { digest, outcome })
    }
}

impl ShortFormsReceipt {
    const PREFIX: &[u8] = b"k\xff\0short";

    /// The code of the outcome, and the format.
    const MARK: [u8; 2] = [21, 1];

    /// `call` is the key of the call's own receipt.
    pub(crate) fn key(call: &[u8]) -> Bytes {
        [Self::PREFIX, &xxh3_128(call).to_le_bytes()].concat().into()
    }

    pub(crate) fn encode(&self, life: Duration) -> Receipt {
        let digests = self.digests.iter().flat_map(|digest| digest.to_le_bytes());
        let value = self.of.to_le_bytes().into_iter().chain(Self::MARK).chain(digests).collect();
        Receipt { value, life }
    }

    /// `None` if it was erased, or has another format.
    pub(crate) fn decode(value: &[u8]) -> Option<Self> {
        let (of, rest) = value.split_first_chunk()?;
        let (digests, _) = rest.strip_prefix(&Self::MARK)?.as_chunks();
        let digests = digests.iter().copied().map(u64::from_le_bytes).collect();
        Some(Self { of: u64::from_le_bytes(*of), digests })
    }
}

impl ChangedBirdReceipt {
    const PREFIX: &[u8] = b"k\xff\0part";
    const FORMAT: &[u8] = &[1];

    /// `key_bird` is the bird that stores the receipt of the transaction's `key`.
    pub(crate) fn key(key_bird: &BirdName, key: &[u8]) -> Bytes {
        let hash = xxh3_128(&[key_bird.as_str().as_bytes(), b"\0", key].concat());
        [Self::PREFIX, &hash.to_le_bytes()].concat().into()
    }

    pub(crate) fn encode(life: Duration) -> Receipt {
        CallReceipt { digest: 0, outcome: Some(Ok(Self::FORMAT.into())) }.encode(life)
    }

    pub(crate) fn has_key(receipt_key: &[u8]) -> bool {
        receipt_key.starts_with(Self::PREFIX)
    }

    pub(crate) fn is_discarded(value: &Bytes) -> bool {
        CallReceipt::decode(value)
            .is_ok_and(|receipt| receipt.outcome == Some(Err(CallError::Discarded)))
    }
}

impl UnnamedBirdsReceipt {
    /// The digest, the code of the outcome, and the format.
    const HEAD: &[u8] = b"\0\0\0\0\0\0\0\0\x15\x01";

    pub(crate) fn encode(&self, life: Duration) -> Receipt {
        let mut value = Self::HEAD.to_vec();
        for (name, species) in &self.0 {
            value.extend(species.0.to_le_bytes());
            value.push(name.as_str().len() as u8);
            value.extend(name.as_str().as_bytes());
        }
        Receipt { value: value.into(), life }
    }

    /// `None` if it was erased, or has another format.
    pub(crate) fn decode(value: &[u8]) -> Option<Self> {
        let mut rest = value.strip_prefix(Self::HEAD)?;
        let mut birds = Vec::new();
        while let Some((species, [length, tail @ ..])) = rest.split_first_chunk() {
            let (name, tail) = tail.split_at_checked(usize::from(*length))?;
            let name = BirdName::new(str::from_utf8(name).ok()?).ok()?;
            birds.push((name, SpeciesId(u64::from_le_bytes(*species))));
            rest = tail;
        }
        Some(Self(birds))
    }
}

impl OutboxReceipt {
    /// The keys of all such receipts lie between these two.
    pub(crate) const KEYS: (&[u8], &[u8]) = (b"o", b"p");

    pub(crate) fn key(outbox: u64) -> Bytes {
        [&b"o"[..], &outbox.to_le_bytes()].concat().into()
    }

    pub(crate) fn encode(self) -> Receipt {
        let value = [&self.number.to_le_bytes()[..], &[self.is_withdrawn.into()]].concat();
        Receipt { value: value.into(), life: OUTBOX_RECEIPT_LIFE }
    }

    /// `None` stands for an outbox from which nothing has arrived.
    pub(crate) fn decode(value: Option<&Bytes>) -> Result<Self, CallError> {
        let (number, flag) = value.map(head).transpose()?.unwrap_or_default();
        Ok(Self { number, is_withdrawn: flag != 0 })
    }

    /// Whether the message with this number was handled, rather than withdrawn. `None` if neither has happened yet.
    ///
    /// An earlier message counts as handled even if it was withdrawn. That is safe, because a sender goes beyond a
    /// withdrawn message only after it has committed the message's return. So only a superseded instance, which can
    /// commit nothing, still asks about such a message.
    pub(crate) fn was_handled(self, number: u64) -> Option<bool> {
        (number <= self.number).then_some(number < self.number || !self.is_withdrawn)
    }

    /// Whether a message may be handled that must follow the message `after`, or none if that is 0.
    pub(crate) const fn allows(self, after: u64) -> bool {
        after == 0 || (after == self.number && !self.is_withdrawn)
    }
}

/// The number and the byte with which each receipt begins.
fn head(value: &Bytes) -> Result<(u64, u8), CallError> {
    match value.split_first_chunk() {
        Some((number, [byte, ..])) => Ok((u64::from_le_bytes(*number), *byte)),
        _ => Err(CallError::NotDecodable("a receipt in the store is damaged".into())),
    }
}

#[cfg(test)]
mod tests {
    use crate::durable::format::receipts::*;

    #[test]
    fn a_receipt_has_its_stored_form_and_one_that_is_cut_short_is_an_error() {
        assert_eq!(OutboxReceipt::key(7), &b"o\x07\0\0\0\0\0\0\0"[..]);
        let value = OutboxReceipt { number: 5, is_withdrawn: true }.encode().value;
        assert_eq!(value, &b"\x05\0\0\0\0\0\0\0\x01"[..]);
        assert!(OutboxReceipt::decode(Some(&value.slice(..8))).is_err());
    }

    #[test]
    fn short_forms_have_their_stored_form_and_pass_for_an_erased_call() {
        let forms = ShortFormsReceipt { of: 5, digests: vec![7] };
        let value = forms.encode(Duration::ZERO).value;
        assert_eq!(value, &b"\x05\0\0\0\0\0\0\0\x15\x01\x07\0\0\0\0\0\0\0"[..]);
        assert_eq!(ShortFormsReceipt::decode(&value), Some(forms));
        assert_eq!(CallReceipt::decode(&value).unwrap().outcome, Some(Err(CallError::Erased)));
        assert_eq!(
            ShortFormsReceipt::decode(&CallReceipt::ERASED.encode(Duration::ZERO).value),
            None
        );
        let hash = 0x99aa_06d3_0147_98d8_6001_c324_468d_497f_u128.to_le_bytes();
        assert_eq!(ShortFormsReceipt::key(b""), [&b"k\xff\0short"[..], &hash].concat());
    }

    #[test]
    fn no_message_follows_a_withdrawn_one_until_the_sender_has_taken_that_back() {
        let receipt = OutboxReceipt { number: 5, is_withdrawn: true };
        assert_eq!(
            [4, 5, 6].map(|number| receipt.was_handled(number)),
            [Some(true), Some(false), None]
        );
        assert_eq!([0, 5, 6].map(|after| receipt.allows(after)), [true, false, false]);
        assert!(OutboxReceipt { is_withdrawn: false, ..receipt }.allows(5));
    }
}
