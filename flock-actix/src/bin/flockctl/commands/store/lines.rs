//! The format of an export: a header, and then one line of JSON for each row of the store.
//! `docs/internals/exports.md` specifies it.

use std::collections::BTreeMap;

use data_encoding::BASE64;
use flock_actix::birds::BirdName;
use flock_actix::store::inbox::{InboxRow, RowId, Setback};
use flock_actix::store::transfer::{Counts, Item, Piece, ViewGap, ViewRow, ViewVersion};
use flock_actix::store::{Bytes, Row, Status};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::output::count;

/// A later format may add tables or fields, which an import must not drop. So it refuses all that
/// it doesn't know.
pub(super) const FORMAT: u32 = 3;

/// An export without rows of the inbox has this format.
const WITHOUT_INBOX: u32 = 2;

/// The longest first line, which has room for tens of thousands of flocks.
pub(super) const MAX_HEADER: usize = 4 << 20;

/// The longest key of an entry or a receipt that a store takes.
const MAX_KEY: usize = 1024;

/// The end of the year 9999, in microseconds since 1970.
const LAST_TIME: i64 = 253_402_300_799_999_999;

/// The first line. Its numbers show whether the export is complete.
#[derive(Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) flock_export: u32,
    pub(super) flocks: BTreeMap<String, Counts>,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum Line {
    Bird {
        flock: String,
        name: BirdName,
        species: String,
        #[serde(with = "StatusName")]
        status: Status,
        /// A text, because many tools round large numbers.
        stamp: String,
        #[serde(deserialize_with = "Option::deserialize")]
        wake_at: Option<i64>,
        record: Base64,
    },
    Entry {
        flock: String,
        name: BirdName,
        key: Base64,
        value: Base64,
    },
    Receipt {
        flock: String,
        name: BirdName,
        key: Base64,
        expires_at: i64,
        value: Base64,
    },
    View {
        flock: String,
        id: String,
        name: String,
        species: String,
        #[serde(deserialize_with = "Option::deserialize")]
        scanned_to: Option<String>,
        unscanned: i64,
    },
    ViewRow {
        flock: String,
        view_id: String,
        name: BirdName,
        source: Base64,
        number: i32,
        place: Base64,
        value: Base64,
        /// JSON within a text, so that its numbers stay exact.
        columns: String,
    },
    ViewGap {
        flock: String,
        view_id: String,
        name: BirdName,
        error: Option<String>,
    },
    InboxRow {
        flock: String,
        bird: String,
        method: String,
        args: String,
        key: Base64,
        inserted_at: i64,
        /// Set if the row waits for an operator. Any other row is tried at once after an import.
        error: Option<String>,
    },
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Status", rename_all = "lowercase")]
enum StatusName {
    Live,
    Stopped,
    Deleted,
}

pub(super) struct Base64(Bytes);

impl Header {
    pub(super) fn new(flocks: BTreeMap<String, Counts>) -> Self {
        let has_inbox = flocks.values().any(|counts| counts.inbox_rows > 0);
        Self { flock_export: if has_inbox { FORMAT } else { WITHOUT_INBOX }, flocks }
    }

    pub(super) fn has_views(&self) -> bool {
        self.flocks.values().any(|counts| counts.views > 0)
    }

    pub(super) fn total(&self) -> u64 {
        self.flocks.values().fold(0, |sum, counts| sum.saturating_add(counts.total()))
    }

    /// For example: `hotel (3 birds, 0 entries, 1 receipt)`.
    pub(super) fn summary(&self) -> String {
        let flocks =
            self.flocks.iter().map(|(name, counts)| format!("{name} ({})", sum_up(counts)));
        flocks.collect::<Vec<_>>().join(", ")
    }
}

pub(super) fn sum_up(counts: &Counts) -> String {
    let always = [(counts.birds, "bird"), (counts.entries, "entry"), (counts.receipts, "receipt")];
    let others = [
        (counts.views, "view"),
        (counts.view_rows, "view row"),
        (counts.view_gaps, "view gap"),
        (counts.inbox_rows, "inbox row"),
    ];
    let parts = always.into_iter().chain(others.into_iter().filter(|(number, _)| *number > 0));
    parts.map(|(number, noun)| count(number, noun)).collect::<Vec<_>>().join(", ")
}

impl Line {
    pub(super) fn new(flock: &str, item: Item) -> Self {
        let flock = flock.to_owned();
        match item {
            Item::View(ViewVersion { id, name, species, scanned_to, unscanned }) => {
                Self::View { flock, id: id.to_string(), name, species, scanned_to, unscanned }
            }
            Item::ViewRow(ViewRow { view, piece, number, place, columns }) => {
                let [source, place, value] = [piece.key, place, piece.value].map(Base64);
                let (view_id, name) = (view.to_string(), piece.name);
                Self::ViewRow { flock, view_id, name, source, number, place, value, columns }
            }
            Item::ViewGap(ViewGap { view, name, error }) => {
                Self::ViewGap { flock, view_id: view.to_string(), name, error }
            }
            Item::InboxRow(InboxRow { id, bird, method, args, inserted_at, setback }) => {
                let error = setback
                    .filter(|failure| failure.retry_at.is_none())
                    .map(|failure| failure.error);
                let key = Base64(Bytes::copy_from_slice(&id.key));
                Self::InboxRow { flock, bird, method, args, key, inserted_at, error }
            }
            Item::Bird(Row { name, species, stamp, status, wake_at, record, .. }) => {
                let (stamp, record) = (stamp.to_string(), Base64(record));
                Self::Bird { flock, name, species, status, stamp, wake_at, record }
            }
            Item::Entry(Piece { name, key, value }) => {
                Self::Entry { flock, name, key: Base64(key), value: Base64(value) }
            }
            Item::Receipt(Piece { name, key, value }, expires_at) => {
                Self::Receipt { flock, name, key: Base64(key), expires_at, value: Base64(value) }
            }
        }
    }

    /// Returns the flock's name and the row, or what is wrong with the line.
    pub(super) fn into_item(self) -> Result<(String, Item), &'static str> {
        let piece = |name, Base64(key), Base64(value)| {
            let fits = (1..=MAX_KEY).contains(&key.len());
            fits.then_some(Piece { name, key, value }).ok_or("a key must have 1 to 1024 bytes")
        };
        let view =
            |id: String| id.parse::<i64>().map_err(|_| "the view's id isn't a number of 64 bits");
        Ok(match self {
            Self::View { flock, id, name, species, scanned_to, unscanned } => {
                let id = view(id)?;
                (flock, Item::View(ViewVersion { id, name, species, scanned_to, unscanned }))
            }
            Self::ViewRow { flock, view_id, name, source, number, place, value, columns } => {
                serde_json::from_str::<de::IgnoredAny>(&columns)
                    .map_err(|_| "`columns` isn't JSON")?;
                let (view, piece) = (view(view_id)?, Piece { name, key: source.0, value: value.0 });
                (flock, Item::ViewRow(ViewRow { view, piece, number, place: place.0, columns }))
            }
            Self::ViewGap { flock, view_id, name, error } => {
                (flock, Item::ViewGap(ViewGap { view: view(view_id)?, name, error }))
            }
            Self::InboxRow { inserted_at: ..0 | LAST_TIME.., .. } => {
                return Err("`inserted_at` must lie between the years 1970 and 9999");
            }
            Self::InboxRow { flock, bird, method, args, key, inserted_at, error } => {
                let key = key.0[..]
                    .try_into()
                    .map_err(|_| "the key of an inbox row must have 16 bytes")?;
                let setback = error.filter(|error| !error.is_empty());
                let setback = setback.map(|error| Setback {
                    error,
                    failures: 1,
                    failed_at: 0,
                    retry_at: None,
                });
                let id = RowId { number: 0, key };
                (flock, Item::InboxRow(InboxRow { id, bird, method, args, inserted_at, setback }))
            }
            Self::Bird { flock, name, species, status, stamp, wake_at, record } => {
                let stamp = stamp.parse().map_err(|_| "the stamp isn't a number of 64 bits")?;
                (flock, Item::Bird(Row::new(name, species, stamp, status, wake_at, record.0)))
            }
            Self::Entry { flock, name, key, value } => {
                (flock, Item::Entry(piece(name, key, value)?))
            }
            Self::Receipt { expires_at: ..0 | LAST_TIME.., .. } => {
                return Err("`expires_at` must lie between the years 1970 and 9999");
            }
            Self::Receipt { flock, name, key, expires_at, value } => {
                (flock, Item::Receipt(piece(name, key, value)?, expires_at))
            }
        })
    }
}

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = BASE64.decode(String::deserialize(deserializer)?.as_bytes());
        bytes
            .map(|bytes| Self(bytes.into()))
            .map_err(|why| de::Error::custom(format!("bad base64: {why}")))
    }
}
