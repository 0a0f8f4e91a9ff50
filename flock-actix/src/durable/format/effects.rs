//! Tells whether a bird's jobs or outbox messages have begun or ended between two versions of its record,
//! or a transaction has changed it.
//!
//! A restore doesn't undo such a side effect. So if it puts back a state from before the effect, the bird could cause
//! it a second time.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

#[cfg(feature = "http")]
use crate::base::documents::repairs::Since;
use crate::durable::format::record::{CreationId, Record};

/// What a record shows of its bird's effects. Kept copies store this.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Effects {
    #[serde(rename = "birth")]
    creation_id: CreationId,
    /// See [`Record::effects`], a random number. It covers what leaves no other trace in the record.
    #[serde(rename = "mark")]
    pub(crate) nonce: Option<u64>,
    /// A hash of the unfinished jobs, messages and returns. These can end without an instance.
    unfinished: u64,
    /// See [`Record::transaction`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    transaction: Option<u64>,
}

impl Effects {
    pub(crate) fn of(record: &Record) -> Self {
        let jobs = record.jobs.iter().flat_map(|jobs| &jobs.list);
        let jobs = jobs.fold(0, |hash, job| xxh3_64_with_seed(job.key.as_bytes(), hash));
        let messages = record.outbox.iter().flat_map(|outbox| {
            [outbox.last_number()]
                .into_iter()
                .chain(outbox.messages().map(|message| message.number))
        });
        let numbers = messages.chain([record.reminders.returns().count() as u64]);
        let unfinished =
            numbers.fold(jobs, |hash, number| xxh3_64_with_seed(&number.to_le_bytes(), hash));
        Self {
            creation_id: record.creation_id,
            nonce: record.effects,
            unfinished,
            transaction: record.transaction,
        }
    }

    #[cfg(feature = "http")]
    pub(crate) fn since(self, earlier: Self) -> Since {
        match self {
            // Only `transaction` differs, so a version of Flock without that field has stored the record. A real transaction would also have
            // changed `nonce`.
            _ if self == (Self { transaction: self.transaction, ..earlier }) => Since::None,
            Self { transaction: Some(last), .. } if earlier.transaction != Some(last) => {
                Since::Transaction
            }
            _ if self.creation_id != earlier.creation_id => Since::Unknown,
            // A version of Flock without `effects` has stored the record.
            Self { nonce: None, .. } if self.unfinished == earlier.unfinished => Since::Unknown,
            _ => Since::Some,
        }
    }
}

#[cfg(all(test, feature = "http"))]
mod tests {
    use crate::durable::format::effects::*;

    #[test]
    fn a_record_without_the_transaction_neither_hides_nor_invents_an_effect() {
        let effects = |nonce, transaction| Effects {
            creation_id: CreationId::Call(1),
            nonce: Some(nonce),
            unfinished: 0,
            transaction,
        };
        let earlier = effects(1, Some(1));
        assert_eq!(effects(2, Some(2)).since(earlier), Since::Transaction);
        assert_eq!(effects(2, Some(1)).since(earlier), Since::Some);
        assert_eq!(effects(2, None).since(earlier), Since::Some);
        assert_eq!(effects(1, None).since(earlier), Since::None);
    }
}
