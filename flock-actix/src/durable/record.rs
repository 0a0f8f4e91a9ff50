//! The stored format of a bird: the `record` of its row. `docs/internals/durable.md` specifies it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::durable::reminders::ReminderList;

/// The first byte of a record. A build refuses a greater one, because it would drop the fields that
/// it doesn't know when it writes the record back.
const FORMAT: u8 = 1;

/// All that the store keeps about a bird, apart from the columns of its row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) birth: Birth,
    /// The encoded arguments of `hatch`.
    pub(crate) args: Bytes,
    /// The nest labels that the start request asked for.
    pub(crate) labels: Vec<String>,
    pub(crate) reminders: ReminderList,
    /// `None` if the bird has never asked for its state.
    pub(crate) state: Option<State>,
}

/// Tells a bird from earlier and later birds of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Birth {
    /// A start request with this idempotency key created the bird.
    Start(u64),
    /// A call created the bird on demand. The number is random.
    Call(u64),
}

/// A bird's encoded state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    /// The version that the bird's code passed to `Hatching::state_with`.
    pub(crate) version: u32,
    pub(crate) value: Bytes,
}

impl State {
    /// The version of a snapshot from the time before the species became durable.
    pub(crate) const MIGRATED: u32 = 0;
}

impl Record {
    pub(crate) fn encode(&self) -> Bytes {
        let state = self.state.as_ref().map_or(0, |state| state.value.len());
        let mut bytes = Vec::with_capacity(state + self.args.len() + 128);
        bytes.push(FORMAT);
        rmp_serde::encode::write_named(&mut bytes, self)
            .expect("a record has only numbers, texts and lists, and a `Vec` takes all bytes");
        bytes.into()
    }

    /// Decodes a record. The error says what to do.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let why = match bytes {
            [FORMAT, rest @ ..] => match rmp_serde::from_slice(rest) {
                Ok(record) => return Ok(record),
                Err(error) => error.to_string(),
            },
            [format, ..] if *format > FORMAT => {
                return Err(format!(
                    "its row has format {format}, but this build reads only format {FORMAT}; \
                     upgrade Flock on this nest"
                ));
            }
            _ => "it has no format".into(),
        };
        Err(format!(
            "its row is damaged ({why}); restore it from a backup, or call `Flock::delete`"
        ))
    }
}

#[cfg(test)]
mod tests {
    use crate::durable::record::*;

    fn record() -> Record {
        let state = Some(State { version: 3, value: Bytes::from_static(&[7]) });
        let (args, labels) = (Bytes::from_static(&[0xc0]), vec!["gpu".into()]);
        Record { birth: Birth::Start(9), args, labels, reminders: ReminderList::default(), state }
    }

    #[test]
    fn a_record_of_a_later_format_is_refused_by_name() {
        let mut bytes = record().encode().to_vec();
        assert_eq!(Record::decode(&bytes), Ok(record()));
        bytes[0] += 1;
        assert!(Record::decode(&bytes).is_err_and(|why| why.contains("has format 2")));
    }

    #[test]
    fn a_record_that_is_cut_short_is_damaged() {
        let bytes = record().encode();
        for length in 0..bytes.len() {
            assert!(Record::decode(&bytes[..length]).is_err_and(|why| why.contains("damaged")));
        }
    }
}
