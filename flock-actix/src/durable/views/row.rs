//! Encodes the rows of a view, and checks their limits. `docs/internals/formats.md` specifies the format.

use std::io::Write as _;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use smallvec::SmallVec;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128_with_seed};

use crate::base::codec;
use crate::base::error::amounts::check_size;
use crate::durable::views::field::Json;
use crate::durable::views::field::misreading::FieldType;
use crate::durable::views::nest_views::{Digest, Input};
use crate::durable::views::spelling::Spelling;
use crate::store::views::{Column, StoredRow};

/// After its [long fields](super::long_keys) are shortened.
const MAX_KEY: usize = MAX_POSITION - 1 - HASH_BYTES - size_of::<u16>();
const MAX_ROW: usize = 8 << 10;
const MAX_ROWS_OF_STATE: usize = 1000;
const MAX_ROWS_OF_ENTRY: usize = 16;

/// The first byte of each position. It ensures that none is empty, and that each prefix has an upper bound.
pub(super) const FIRST_BYTE: u8 = 1;

/// In a position, the key is followed by a hash of the bird's name and the source, which tells equal keys apart. It is
/// a hash because cursors expose positions, and must not reveal the name. The row's sequence number comes last.
const HASH_BYTES: usize = 10;

/// What [`StoredRow::position`] promises a store.
pub(super) const MAX_POSITION: usize = 1100;

/// A row of a view. [Derive](macro@crate::views::ViewRow) it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` isn't the row of a view",
    label = "use a struct with `#[derive(ViewRow, Serialize, Deserialize)]`"
)]
pub trait ViewRow: Serialize + DeserializeOwned + 'static {
    /// The types of the key fields, as `(First, (Second, ()))`.
    type Key;

    #[doc(hidden)]
    const COLUMNS: &'static [Column];

    /// Changes with the key fields.
    #[doc(hidden)]
    const KEY_SHAPE: u64;

    /// Changes with any field.
    #[doc(hidden)]
    const SHAPE: u64;

    /// A hash of the required fields. Adding an optional field leaves it unchanged.
    #[doc(hidden)]
    const REQUIRED_SHAPE: u64 = Self::SHAPE;

    /// What these two hashes are made of.
    #[doc(hidden)]
    const SPELLING: Spelling = Spelling { attributes: "", fields: &[], required: &[] };

    #[doc(hidden)]
    const HAS_OPTIONAL_FIELDS: bool = false;

    #[doc(hidden)]
    const DENIES_UNKNOWN_FIELDS: bool = false;

    /// Whether a field is [opaque](super::field::Field::is_opaque).
    #[doc(hidden)]
    const HAS_OPAQUE_FIELDS: bool = false;

    /// `stored` is this row as a query returns it. It differs if serde rounds a field.
    #[doc(hidden)]
    fn write_key(&self, stored: &Self, bytes: &mut Vec<u8>);

    /// One value for each column.
    #[doc(hidden)]
    fn cells(&self, stored: &Self) -> Vec<Json>;

    /// The fields without `#[view_row(…)]`.
    #[doc(hidden)]
    fn field_types() -> Vec<FieldType> {
        Vec::new()
    }
}

/// The [keys](Column::key) of one column in a row's JSON.
pub(super) struct Keys {
    own: String,
    narrow: Option<String>,
}

impl Keys {
    pub(super) fn of(column: &Column) -> Self {
        Self { own: column.key(), narrow: column.narrow().as_ref().map(Column::key) }
    }
}

/// What a view's function has returned for one source.
#[derive(Debug)]
pub struct Rows<R>(SmallVec<R, 1>);

impl<R: ViewRow> Rows<R> {
    /// Stops early if there are too many.
    pub fn of(rows: impl IntoIterator<Item = R>) -> Self {
        Self(rows.into_iter().take(MAX_ROWS_OF_STATE + 1).collect())
    }

    /// Tells whether the rows have changed, for much less than it costs to encode them. Their order
    /// doesn't count.
    pub(super) fn digest(&self) -> Result<Digest, String> {
        self.0.iter().try_fold(0, |sum: Digest, row| {
            let encoded = codec::encode_for("a row", row);
            let mut encoded = encoded.map_err(|error| error.text().to_owned())?;
            row.write_key(row, &mut encoded.0);
            Ok(sum.wrapping_add(xxh3_128_with_seed(&encoded.0, 0)))
        })
    }

    /// `keys` has those of each column.
    pub(super) fn encode(&self, input: Input<'_>, keys: &[Keys]) -> Result<Vec<StoredRow>, String> {
        let (most, source) = match input.source {
            [] => (MAX_ROWS_OF_STATE, "a state"),
            _ => (MAX_ROWS_OF_ENTRY, "an entry"),
        };
        if self.0.len() > most {
            return Err(format!("it has more than {most} rows for {source}"));
        }
        let encode = |row: &R| {
            let (value, stored) = codec::encode_and_read_back("a row", row)?;
            let mut position = Vec::with_capacity(48);
            position.push(FIRST_BYTE);
            row.write_key(&stored, &mut position);
            check_size("a key", position.len() - 1, MAX_KEY)?;
            check_size("a row", value.len(), MAX_ROW).map_err(|why| with_remedy(&why, row))?;
            Ok((position, value, json(row.cells(&stored), keys)?))
        };
        let mut rows = self.0.iter().map(encode).collect::<Result<Vec<_>, String>>()?;
        // The rows may come from a `HashMap`, and must get the same numbers each time.
        rows.sort_unstable();
        let hash = xxh3_128_with_seed(input.name.as_str().as_bytes(), xxh3_64(input.source));
        let rows = (0u16..).zip(rows).map(|(number, (mut position, value, columns))| {
            position.extend(&hash.to_be_bytes()[..HASH_BYTES]);
            position.extend(number.to_be_bytes());
            StoredRow { position: position.into(), value, columns }
        });
        Ok(rows.collect())
    }
}

/// Adds the largest field to the error of a row that is too large.
fn with_remedy<R: ViewRow>(why: &str, row: &R) -> String {
    let sizes =
        row.cells(row).into_iter().map(|cell| cell.map_or(0, |value| value.to_string().len()));
    let largest = R::COLUMNS.iter().zip(sizes).max_by_key(|(_, size)| *size);
    let name = largest.map_or("", |(column, _)| column.name);
    format!("{why}; leave out its largest field, `{name}`: in a table, with `#[table(skip)]`")
}

fn json(cells: Vec<Json>, keys: &[Keys]) -> Result<String, String> {
    let mut json = Vec::with_capacity(128);
    for (Keys { own: key, narrow }, cell) in keys.iter().zip(cells) {
        let integer = cell.as_ref().ok().and_then(Value::as_i64);
        // A key is an identifier with its type, and needs no escapes.
        let _ = write!(json, "{}\"{key}\":", if json.is_empty() { '{' } else { ',' });
        let written = cell.and_then(|cell| serde_json::to_writer(&mut json, &cell));
        written.map_err(|why| format!("the field {key} doesn't fit its column: {why}"))?;
        if let Some(narrow) = narrow {
            // The narrow key gets `null` for a number beyond `i64`. Such a number would fail the cast in an index of
            // the narrower version, and with it the commit.
            let _ = write!(json, ",\"{narrow}\":{}", Value::from(integer));
        }
    }
    json.push(b'}');
    String::from_utf8(json).map_err(|why| why.to_string())
}
