//! Turns the definition of the settings into a struct, and into a table through which all sources
//! read and write its fields.

use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::api::settings::Settings;

/// One setting.
pub(super) struct Field {
    pub(super) name: &'static str,
    pub(super) is_secret: bool,
    pub(super) set: fn(&mut Settings, Input) -> Result<(), String>,
    pub(super) show: fn(&Settings) -> Option<Output>,
}

/// A value as a source holds it.
pub(super) enum Input {
    Text(String),
    List(Vec<String>),
    /// A secret, and the file from which it was read.
    File(String, PathBuf),
}

/// A value as it is shown. Reading it gives the same value again, unless it is a secret.
#[derive(PartialEq, Serialize)]
#[serde(untagged)]
pub(super) enum Output {
    Text(String),
    Number(u64),
    Switch(bool),
    List(Vec<Output>),
}

/// A way to write values of type `T`. An error says what is wrong, and what to write instead.
pub(super) trait Kind<T> {
    const IS_SECRET: bool = false;

    fn parse(text: &str) -> Result<T, String>;

    fn parse_list(_items: &[String]) -> Result<T, String> {
        Err("it takes one value, not a list".into())
    }

    fn parse_file(text: &str, _path: &Path) -> Result<T, String> {
        Self::parse(text)
    }

    /// Only secrets keep this default.
    fn show(_value: &T) -> Output {
        Output::Text("(hidden)".into())
    }
}

pub(super) fn parse<T, K: Kind<T>>(input: Input) -> Result<T, String> {
    match input {
        Input::Text(text) => K::parse(&text),
        Input::File(text, path) => K::parse_file(&text, &path),
        Input::List(items) => K::parse_list(&items),
    }
}

macro_rules! settings {
    (
        $(#[$meta:meta])*
        pub struct Settings {
            $(
                $(#[doc = $doc:literal])*
                $(#[cfg(feature = $feature:literal)])?
                $name:ident: $type:ty as $kind:ty,
            )*
        }
    ) => {
        $(#[$meta])*
        #[derive(Clone, Default)]
        #[non_exhaustive]
        pub struct Settings {
            $($(#[doc = $doc])* $(#[cfg(feature = $feature)])? pub $name: Option<$type>,)*
        }

        impl Settings {
            /// Takes over the fields that are set in `other`.
            pub(crate) fn overlay(&mut self, other: Self) {
                $(
                    $(#[cfg(feature = $feature)])?
                    if other.$name.is_some() {
                        self.$name = other.$name;
                    }
                )*
            }
        }

        const FIELDS: &[field::Field] = &[$(
            $(#[cfg(feature = $feature)])?
            field::Field {
                name: stringify!($name),
                is_secret: <$kind as field::Kind<$type>>::IS_SECRET,
                set: |all, input| field::parse::<$type, $kind>(input).map(|value| all.$name = Some(value)),
                show: |all| all.$name.as_ref().map(<$kind as field::Kind<$type>>::show),
            },
        )*];

        /// The name of each setting and the feature that it needs, whether or not that is on.
        const FEATURES: &[(&str, &str)] = &[$((stringify!($name), concat!($($feature)?)),)*];
    };
}

pub(super) use settings;
