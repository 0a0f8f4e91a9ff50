//! The message `flock.terms`, which wraps a message to a durable bird together with the [`CallMode`] for handling it,
//! such as "only once for this key". `docs/internals/wire.md` specifies the format.

use bytes::Bytes;
use flock_proto::MessageId;

use crate::cluster::delivery::call_info::{HOLD_KIND, TRY_HOLD};
pub(crate) use crate::cluster::delivery::call_info::{IF_EXISTS, WRAPPED_CALL};
use crate::cluster::delivery::envelope::Envelope;
use crate::durable::format::receipts::{CallReceipt, OutboxReceipt, of_inbox_row};
use crate::store::inbox::RowId;

/// The longest key of a call, in bytes.
pub(crate) const MAX_KEY: usize = u8::MAX as usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallMode<'a> {
    /// The bird checks its row first.
    Fresh,
    /// The bird handles the message unless it has seen this key. If Flock repeats the call, a
    /// panic doesn't count towards the bird's restart limit.
    Once { key: &'a [u8], is_repeat: bool },
    /// The bird handles an outbox message, if it has handled the outbox message `after` or if that is 0. The answer
    /// is `false` if the outbox message was withdrawn.
    Outbox { outbox: u64, number: u64, after: u64 },
    /// The bird will never handle this outbox message. The answer is `true` if it already has.
    Withdrawal { outbox: u64, number: u64 },
    /// The message goes to a method that only reads. While that has no outcome, the bird keeps the call.
    Reading(Pending),
    /// The bird handles a row of the store's inbox unless it has done so, and removes the row in that commit.
    Inbox(RowId),
    /// A transaction holds the bird, unless this key has a receipt. The key is empty if another bird keeps it.
    Hold { key: &'a [u8] },
}

/// The answer with which a method says that it has no outcome yet. The caller must name it, because `Ok(None)`
/// has the same bytes as `Some(Ok(()))`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pending {
    None,
    OkNone,
}

tokio::task_local! {
    static IS_REPEAT: bool;
}

/// Runs an attempt at a job. If that `is_repeat`, its keyed calls may repeat one that has crashed its bird.
pub(crate) fn as_repeat<F: Future>(is_repeat: bool, attempt: F) -> impl Future<Output = F::Output> {
    IS_REPEAT.scope(is_repeat, attempt)
}

pub(crate) fn is_in_repeated_job() -> bool {
    IS_REPEAT.try_with(|is_repeat| *is_repeat).unwrap_or(false)
}

/// The body of a message `flock.terms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wrapped<'a> {
    pub(crate) mode: CallMode<'a>,
    pub(crate) message: MessageId,
    pub(crate) payload: &'a [u8],
}

impl<'a> Wrapped<'a> {
    /// `None` unless the message is a keyed call, a fresh read, or from an outbox or the inbox.
    #[inline]
    pub(crate) fn of(envelope: &'a Envelope) -> Option<Self> {
        match envelope {
            Envelope::Encoded(call)
                if matches!(call.info.message, WRAPPED_CALL | TRY_HOLD | IF_EXISTS) =>
            {
                Self::read(&call.body)
            }
            _ => None,
        }
    }

    pub(crate) fn write(&self) -> Vec<u8> {
        let mut body = Vec::with_capacity(self.payload.len() + 64);
        let (kind, numbers): (u8, &[u64]) = match self.mode {
            CallMode::Fresh => (0, &[]),
            CallMode::Once { is_repeat, .. } => (1 + u8::from(is_repeat), &[]),
            CallMode::Outbox { outbox, number, after } => (3, &[outbox, number, after]),
            CallMode::Withdrawal { outbox, number } => (4, &[outbox, number]),
            CallMode::Reading(Pending::None) => (5, &[]),
            CallMode::Reading(Pending::OkNone) => (7, &[]),
            CallMode::Inbox(row) => (6, &[row.number.cast_unsigned()]),
            CallMode::Hold { .. } => (HOLD_KIND, &[]),
        };
        body.push(kind);
        body.extend([self.message.0].iter().chain(numbers).flat_map(|number| number.to_le_bytes()));
        if let CallMode::Once { key, .. } | CallMode::Hold { key } = self.mode {
            let length = u8::try_from(key.len()).unwrap_or(u8::MAX);
            body.push(length);
            body.extend_from_slice(&key[..length.into()]);
        }
        if let CallMode::Inbox(row) = self.mode {
            body.extend(row.key);
        }
        body.extend_from_slice(self.payload);
        body
    }

    /// Returns `None` if the body is cut short, or has a mode that this build doesn't know.
    pub(crate) fn read(body: &'a [u8]) -> Option<Self> {
        let (&kind, mut rest) = body.split_first()?;
        let mut next = || Some(u64::from_le_bytes(*rest.split_off(..8)?.as_array()?));
        let message = MessageId(next()?);
        let mode = match kind {
            0 => CallMode::Fresh,
            1 | 2 => {
                let length = usize::from(*rest.split_off_first()?);
                CallMode::Once { key: rest.split_off(..length)?, is_repeat: kind == 2 }
            }
            3 => CallMode::Outbox { outbox: next()?, number: next()?, after: next()? },
            4 => CallMode::Withdrawal { outbox: next()?, number: next()? },
            5 => CallMode::Reading(Pending::None),
            6 => {
                let number = next()?.cast_signed();
                CallMode::Inbox(RowId { number, key: *rest.split_off(..16)?.as_array()? })
            }
            7 => CallMode::Reading(Pending::OkNone),
            HOLD_KIND => {
                let length = usize::from(*rest.split_off_first()?);
                CallMode::Hold { key: rest.split_off(..length)? }
            }
            _ => return None,
        };
        Some(Self { mode, message, payload: rest })
    }
}

impl CallMode<'_> {
    /// Whether the handler runs if there is no receipt. Only then does a commit follow, which the store refuses
    /// if there was one after all.
    pub(crate) const fn runs_without_receipt(&self) -> bool {
        matches!(
            self,
            Self::Once { .. } | Self::Hold { .. } | Self::Inbox(_) | Self::Outbox { after: 0, .. }
        )
    }

    /// The key of the receipt that decides whether the bird handles the message.
    pub(crate) fn receipt_key(&self) -> Option<Bytes> {
        match *self {
            Self::Fresh | Self::Reading(_) | Self::Hold { key: [] } => None,
            Self::Once { key, .. } | Self::Hold { key } => Some(CallReceipt::key(key)),
            Self::Inbox(row) => Some(of_inbox_row(&row).0),
            Self::Outbox { outbox, .. } | Self::Withdrawal { outbox, .. } => {
                Some(OutboxReceipt::key(outbox))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::durable::calls::terms::*;

    #[test]
    fn each_kind_of_terms_has_its_layout_and_a_shorter_body_is_refused() {
        let number = |n: u64| n.to_le_bytes().to_vec();
        for (mode, kind, fields) in [
            (CallMode::Fresh, 0, vec![]),
            (CallMode::Hold { key: b"ab" }, 8, b"\x02ab".to_vec()),
            (CallMode::Reading(Pending::None), 5, vec![]),
            (CallMode::Reading(Pending::OkNone), 7, vec![]),
            (CallMode::Once { key: b"ab", is_repeat: false }, 1, b"\x02ab".to_vec()),
            (CallMode::Once { key: b"ab", is_repeat: true }, 2, b"\x02ab".to_vec()),
            (
                CallMode::Outbox { outbox: 1, number: 3, after: 2 },
                3,
                [1, 3, 2].map(number).concat(),
            ),
            (CallMode::Withdrawal { outbox: 1, number: 3 }, 4, [1, 3].map(number).concat()),
            (
                CallMode::Inbox(RowId { number: 3, key: [7; 16] }),
                6,
                [number(3), vec![7; 16]].concat(),
            ),
        ] {
            let wrapped = Wrapped { mode, message: MessageId(9), payload: b"pay" };
            let body = [vec![kind], number(9), fields, b"pay".to_vec()].concat();
            assert_eq!(wrapped.write(), body);
            assert_eq!(Wrapped::read(&body), Some(wrapped));
            assert!((0..body.len() - 3).all(|length| Wrapped::read(&body[..length]).is_none()));
        }
        assert_eq!(Wrapped::read(&[9; 40]), None);
    }
}
