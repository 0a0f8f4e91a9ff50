//! What a flag is about, and how that is spelled.
//!
//! The spelling is part of the flag's key in the store, and of the API. So it must never change.
//! No other file may rely on it.

use std::fmt;

use flock_proto::BirdName;

use crate::base::codec::NamedVersion;
use crate::store::views::{Declaration, ViewId};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    /// The bird as a whole. This sorts first.
    Bird,
    Version(NamedVersion),
    View {
        name: String,
        id: ViewId,
    },
    Reminder(BirdName),
    /// A spelling of a later version of Flock.
    Unknown(String),
}

impl Subject {
    pub(crate) fn of_view(view: &Declaration) -> Self {
        Self::View { name: view.name.into(), id: view.id }
    }

    pub(super) fn parse_version(text: &str) -> Option<Self> {
        let (number, name) = text.strip_prefix("version ")?.split_once(" of ")?;
        Some(Self::Version(NamedVersion { name: name.into(), number: number.parse().ok()? }))
    }

    pub(super) fn parse_view(text: &str) -> Option<Self> {
        let (name, id) = text.strip_prefix("the view ")?.strip_suffix(')')?.rsplit_once(" (")?;
        let id = ViewId(u64::from_str_radix(id, 16).ok()?.cast_signed());
        Some(Self::View { name: name.into(), id })
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bird => Ok(()),
            Self::Version(NamedVersion { name, number }) => write!(f, "version {number} of {name}"),
            Self::View { name, id } => write!(f, "the view {name} ({:016x})", id.0),
            Self::Reminder(name) => write!(f, "{name}"),
            Self::Unknown(text) => f.write_str(text),
        }
    }
}
