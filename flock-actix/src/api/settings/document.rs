//! Reads and writes the settings in any self-describing format of serde.

use std::fmt;
use std::sync::LazyLock;

use flock_proto::Shown;
use serde::de::{self, MapAccess, SeqAccess, Visitor};
use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::api::settings::field::{Input, Output};
use crate::api::settings::names::{self, Reader, nearest};
use crate::api::settings::{FIELDS, Settings};

impl Serialize for Settings {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("Settings", FIELDS.len())?;
        for field in FIELDS {
            fields.serialize_field(field.name, &(field.show)(self))?;
        }
        fields.end()
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Settings");
        for (name, value) in
            FIELDS.iter().filter_map(|field| Some((field.name, (field.show)(self)?)))
        {
            fields.field(name, &value);
        }
        fields.finish_non_exhaustive()
    }
}

impl fmt::Debug for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => text.fmt(f),
            Self::Number(number) => number.fmt(f),
            Self::Switch(is_on) => is_on.fmt(f),
            Self::List(items) => items.fmt(f),
        }
    }
}

impl<'de> Deserialize<'de> for Settings {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // `#[serde(flatten)]` passes on only the fields that are named here.
        static OWNED: LazyLock<Vec<String>> = LazyLock::new(|| names::all().collect());
        static NAMES: LazyLock<Vec<&str>> =
            LazyLock::new(|| OWNED.iter().map(String::as_str).collect());
        deserializer.deserialize_struct("Settings", &NAMES, Reader::default())
    }
}

impl<'de> Visitor<'de> for Reader {
    type Value = Settings;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a table of Flock's settings")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Settings, A::Error> {
        while let Some((name, input)) = map.next_entry::<String, Option<Input>>()? {
            let unknown = || {
                Err(format!("there is no such setting; the nearest is `{}`", nearest(&name).name))
            };
            let outcome =
                input.map_or(Ok(()), |input| self.set(&name, input).unwrap_or_else(unknown));
            outcome.map_err(|why| de::Error::custom(format!("`{}`: {why}", Shown(&name))))?;
        }
        Ok(self.settings)
    }
}

impl<'de> Deserialize<'de> for Input {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(AnyValue)
    }
}

/// Takes numbers and booleans as their text, so that every source is read by the same rules.
struct AnyValue;

macro_rules! as_text {
    ($($method:ident $type:ty),*) => {$(
        fn $method<E>(self, value: $type) -> Result<Input, E> {
            Ok(Input::Text(value.to_string()))
        }
    )*};
}

impl<'de> Visitor<'de> for AnyValue {
    type Value = Input;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a text, a number, true, false or a list of texts")
    }

    as_text!(visit_str &str, visit_bool bool, visit_u64 u64, visit_i64 i64, visit_f64 f64);

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Input, A::Error> {
        let items = std::iter::from_fn(|| list.next_element().transpose());
        items.collect::<Result<_, _>>().map(Input::List)
    }
}
