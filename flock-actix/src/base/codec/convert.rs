//! Makes a value of one type from the encoding of another.

use serde::de::DeserializeOwned;

use crate::base::codec::format::Format;
use crate::base::codec::read::decode;
use crate::base::codec::write::value::Writable;
use crate::base::codec::write::{Encoded, write_value};

pub(crate) fn convert<T: DeserializeOwned>(value: &dyn Writable) -> Result<T, String> {
    let mut encoded = Encoded::empty();
    write_value(&mut encoded.0, Format::Extended, value)?;
    decode(&encoded.0).map_err(|error| error.text().to_owned())
}
