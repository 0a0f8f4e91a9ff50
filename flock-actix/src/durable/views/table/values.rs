//! Copies and sorts the value of a column by the traits that its type has.

use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec;
use crate::durable::views::key::ViewKey;

/// An inherent function takes precedence over that of [`AnyValue`], if its bound is met.
#[derive(Debug)]
pub struct ValueOf<T>(PhantomData<T>);

impl<T: Clone> ValueOf<T> {
    /// Clones the value.
    pub fn copy(value: &T) -> Result<T, String> {
        Ok(value.clone())
    }
}

impl<T: ViewKey> ValueOf<T> {
    /// Sorts by the value.
    pub fn write_key(value: &T, bytes: &mut Vec<u8>) {
        ViewKey::write_key(value, bytes);
    }
}

/// The functions of a [`ValueOf`] whose type lacks the trait.
pub trait AnyValue<T> {
    /// Without `Clone`.
    fn copy(value: &T) -> Result<T, String>
    where
        T: Copyable,
    {
        let encoded = codec::encode_for("a field", value);
        encoded
            .and_then(|encoded| codec::decode(&encoded.0))
            .map_err(|error| error.text().to_owned())
    }

    /// Without `ViewKey`. No query can have a condition on such a value.
    fn write_key(_: &T, _: &mut Vec<u8>) {}
}

impl<T> AnyValue<T> for ValueOf<T> {}

/// Exists for the text of its compiler error.
#[diagnostic::on_unimplemented(
    message = "a table can't copy a `{Self}` into its row",
    label = "implement `Clone` for the type, or put `#[table(skip)]` on the field"
)]
pub trait Copyable: Serialize + DeserializeOwned {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned> Copyable for T {}

/// The same for the id and the key of a table without `order_by`.
#[diagnostic::on_unimplemented(
    message = "a table is sorted by its id and its key, and Flock doesn't know how `{Self}` sorts",
    label = "derive `ViewKey` for that type, or add `order_by(column)`, or `order_by()` for any order",
    note = "for the types of `uuid`, `chrono`, `jiff` and `time`, turn on that feature of flock-actix"
)]
pub trait SortsTable {
    /// See [`ViewKey::write_key`].
    fn write_key(&self, bytes: &mut Vec<u8>);
}

#[diagnostic::do_not_recommend]
impl<T: ViewKey> SortsTable for T {
    fn write_key(&self, bytes: &mut Vec<u8>) {
        ViewKey::write_key(self, bytes);
    }
}
