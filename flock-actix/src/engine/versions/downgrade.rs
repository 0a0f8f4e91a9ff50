//! Stores values in their type's previous version, so that the previous build can read them.
//! [`Versioned::downgrade`](crate::state::Versioned::downgrade) has the rules.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::{self, NamedVersion};
use crate::base::runtime::panics::caught;
use crate::cluster::delivery::field_rules::{Decoder, FieldRules};
use crate::engine::versions::OldState;
use crate::engine::versions::state::State;
use crate::engine::versions::versioned::StateType;

/// The decoder needn't refuse a dropped field, because the comparison after the round trip notices it.
const LENIENT: FieldRules =
    FieldRules { species: "", refuses_renames: false, dropped: &[], shows_state: false };

/// Runs the `downgrade` of one type, with the type erased.
#[derive(Clone, Copy)]
pub(crate) struct Downgrader(&'static StateType);

/// What becomes of a value of the previous version that is upgraded and downgraded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RoundTrip {
    Same,
    /// It comes back as another value, so `upgrade` or `downgrade` loses something.
    Changed,
    /// The upgraded value can't be downgraded.
    NoDowngrade,
}

impl Downgrader {
    pub(crate) fn of<T: 'static>() -> Option<Self> {
        StateType::find::<T>().filter(|own| own.downgrade.is_some()).map(Self)
    }

    pub(crate) const fn previous_version(self) -> u32 {
        self.0.version - 1
    }

    /// Whether the previous build can't read a value that is stored with this version.
    pub(crate) const fn strands(self, stored: u32) -> bool {
        stored == self.0.version
    }

    /// Encodes the value in the previous version. `None` unless upgrading the result gives the same value again, and
    /// also if the user's code panics.
    pub(crate) fn encode<T: Serialize + 'static>(self, value: &T) -> Option<Bytes> {
        let attempt = || {
            let old = (self.0.downgrade?.encode)(value)?;
            let state = State { version: self.previous_version(), value: old.clone() };
            let again = (self.0.upgrade)(OldState::new(state, Decoder::unbound(LENIENT))).ok()?;
            let again = codec::fingerprint(again.downcast_ref::<T>()?)?;
            (again == codec::fingerprint(value)?).then_some(old)
        };
        caught(attempt).ok()?
    }

    /// Downgrades the result of an upgrade, and compares it with the stored bytes. `None` if `stored` isn't the
    /// previous version.
    pub(crate) fn round_trip<T: Serialize + 'static>(
        self,
        upgraded: &T,
        (stored, bytes): (u32, &[u8]),
    ) -> Option<RoundTrip> {
        let gives = self.0.downgrade.filter(|_| stored == self.previous_version())?.gives;
        Some(match self.encode(upgraded) {
            None => RoundTrip::NoDowngrade,
            Some(_) if caught(|| gives(upgraded, bytes)) == Ok(true) => RoundTrip::Same,
            Some(_) => RoundTrip::Changed,
        })
    }

    /// The type's current version, from which this downgrades.
    pub(crate) fn version(self) -> NamedVersion {
        NamedVersion { name: short_name(self.0).into(), number: self.0.version }
    }

    /// Whether this build has the type in this version or a later one, but can no longer downgrade from this version.
    pub(crate) fn is_removed(NamedVersion { name, number }: &NamedVersion) -> bool {
        let named = || inventory::iter::<StateType>().filter(|known| short_name(known) == name);
        named().any(|known| known.version >= *number)
            && !named().any(|known| known.version == *number && known.downgrade.is_some())
    }
}

/// The type's name without its module, which a release may change, and without parameters.
fn short_name(state: &StateType) -> &'static str {
    let path = (state.name)().split('<').next().unwrap_or_default();
    path.rsplit("::").next().unwrap_or(path)
}

/// Encodes a map's value or a bird's arguments with their version, which is the previous one if they fit.
pub(crate) fn encode<T: Serialize + DeserializeOwned + 'static>(
    what: &str,
    value: &T,
) -> Result<Bytes, String> {
    let own = codec::encode_versioned(what, value)?;
    let old = Downgrader::of::<T>().and_then(|downgrader| {
        Some(codec::with_version(downgrader.previous_version(), downgrader.encode(value)?))
    });
    Ok(old.unwrap_or(own))
}
