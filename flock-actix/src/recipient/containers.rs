//! The collections that `#[serde(with = "flock_actix::recipient")]` accepts.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::hash::{BuildHasher, Hash};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A `Recipient`, or a collection of them. Collections may be nested, as in
/// `HashMap<String, Vec<Recipient<Line>>>`.
///
/// For any other shape, put the recipient into a struct of your own, and give its field the attribute.
#[diagnostic::on_unimplemented(
    message = "`flock_actix::recipient` can't encode `{Self}`",
    note = "it takes a `Recipient<M>`, also within an `Option`, a `Vec`, a set, or the values of a map",
    note = "replace an `Addr<A>` by a `Recipient<M>` for each message, and derive `Serialize` and `Deserialize` for `M`"
)]
pub trait HoldsRecipients: Sized {
    #[doc(hidden)]
    fn write<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error>;

    #[doc(hidden)]
    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error>;
}

/// Gives an element serde's traits.
struct Element<T>(T);

impl<T: HoldsRecipients> Serialize for Element<&T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.0.write(to)
    }
}

impl<'de, T: HoldsRecipients> Deserialize<'de> for Element<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        T::read(from).map(Self)
    }
}

impl<T: HoldsRecipients> HoldsRecipients for Option<T> {
    fn write<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.as_ref().map(Element).serialize(to)
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Option::deserialize(from)?.map(|Element(value)| value))
    }
}

impl<A: Serialize + DeserializeOwned, T: HoldsRecipients> HoldsRecipients for (A, T) {
    fn write<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        (&self.0, Element(&self.1)).serialize(to)
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (first, Element(second)) = Deserialize::deserialize(from)?;
        Ok((first, second))
    }
}

impl<T: HoldsRecipients> HoldsRecipients for Vec<T> {
    fn write<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.iter().map(Element))
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Vec::deserialize(from)?.into_iter().map(|Element(value)| value).collect())
    }
}

impl<T: HoldsRecipients> HoldsRecipients for VecDeque<T> {
    fn write<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.iter().map(Element))
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Vec::read(from).map(Self::from)
    }
}

impl<T: HoldsRecipients + Eq + Hash, H: BuildHasher + Default> HoldsRecipients for HashSet<T, H> {
    fn write<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.iter().map(Element))
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Vec::read(from).map(Self::from_iter)
    }
}

impl<K, T, H> HoldsRecipients for HashMap<K, T, H>
where
    K: Serialize + DeserializeOwned + Eq + Hash,
    T: HoldsRecipients,
    H: BuildHasher + Default,
{
    fn write<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.iter().map(|(key, value)| (key, Element(value))))
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let entries = HashMap::<K, _>::deserialize(from)?;
        Ok(entries.into_iter().map(|(key, Element(value))| (key, value)).collect())
    }
}

impl<K: Serialize + DeserializeOwned + Ord, T: HoldsRecipients> HoldsRecipients for BTreeMap<K, T> {
    fn write<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.iter().map(|(key, value)| (key, Element(value))))
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let entries = BTreeMap::<K, _>::deserialize(from)?;
        Ok(entries.into_iter().map(|(key, Element(value))| (key, value)).collect())
    }
}
