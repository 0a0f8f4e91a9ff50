//! The names by which a group's message finds the members of its type.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::Mutex;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::builds::identity;

/// The names must fit into a frame beside the largest message. A longer name is cut, and further names are left out.
const MAX_NAMES: usize = 32;
const MAX_NAME_BYTES: usize = 255;

/// Begins the line of a [`Shape`]. No name begins with it.
const SHAPE_MARK: char = '\0';

/// All names that a nest has for a type of message, one in each line. The last line may have a [`Shape`] instead.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct MessageType(Bytes);

impl MessageType {
    pub(crate) fn new<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let mut distinct = Vec::new();
        for name in names.into_iter().map(|name| &name[..name.floor_char_boundary(MAX_NAME_BYTES)])
        {
            if distinct.len() < MAX_NAMES && !distinct.contains(&name) {
                distinct.push(name);
            }
        }
        Self(distinct.join("\n").into())
    }

    /// The bytes of all names.
    pub(super) const fn size(&self) -> usize {
        self.0.len()
    }

    /// Whether the two have a name in common.
    pub(super) fn matches(&self, other: &Self) -> bool {
        self == other || self.names().any(|name| other.names().any(|other| name == other))
    }

    fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.lines().filter(|line| !line.starts_with(&[SHAPE_MARK as u8]))
    }

    fn lines(&self) -> impl Iterator<Item = &[u8]> {
        self.0.split(|byte| *byte == b'\n').take(MAX_NAMES)
    }

    fn shape(&self) -> Option<Shape> {
        Shape::parse(self.lines().last()?)
    }

    /// Leaves the shape out if all lines are taken.
    fn with_shape(self, shape: &Shape) -> Self {
        if self.lines().count() == MAX_NAMES {
            return self;
        }
        Self([&self.0[..], b"\n", shape.line().as_bytes()].concat().into())
    }
}

/// What a nest adds to the names of a type that serde doesn't name, so that another build can recognize the type after
/// a rename.
struct Shape {
    /// The hash of the type's fields or variants.
    hash: u64,
    /// The sender's executable. `None` for a nest of a `TestFlock`, where each nest may stand for another build.
    program: Option<u64>,
}

impl Shape {
    fn line(&self) -> String {
        let program = self.program.map(|program| format!(" {program:x}")).unwrap_or_default();
        format!("{SHAPE_MARK}{:x}{program}", self.hash)
    }

    fn parse(line: &[u8]) -> Option<Self> {
        let numbers = str::from_utf8(line).ok()?.strip_prefix(SHAPE_MARK)?.split(' ');
        let mut numbers = numbers.map(|number| u64::from_str_radix(number, 16).ok());
        Some(Self { hash: numbers.next()??, program: numbers.next().flatten() })
    }
}

fn own_program(plane: &DataPlane) -> Option<u64> {
    (!plane.settings.system_clock.is_of_test_flock()).then(|| identity::of_program().0)
}

pub(crate) struct KnownType {
    pub(crate) names: MessageType,
    /// The type's name in Rust, unless serde has another one for it.
    pub(crate) unchanged_name: Option<&'static str>,
    /// Set if serde doesn't name the type.
    pub(crate) shape: Option<u64>,
}

/// The types that this nest has used with groups.
#[derive(Default)]
pub(crate) struct MessageTypes(Mutex<BTreeMap<TypeId, KnownType>>);

impl MessageTypes {
    /// `describe` may run the user's code.
    pub(crate) fn of(&self, id: TypeId, describe: &dyn Fn() -> KnownType) -> MessageType {
        let known = lock(&self.0).get(&id).map(|known| known.names.clone());
        known.unwrap_or_else(|| {
            let new = describe();
            lock(&self.0).entry(id).or_insert(new).names.clone()
        })
    }

    /// The name that two types have in common although neither was renamed, such as `a::Event` and `b::Event`.
    pub(super) fn accidental_name(&self, first: TypeId, second: TypeId) -> Option<&'static str> {
        let known = lock(&self.0);
        let name = |id| known.get(&id)?.unchanged_name;
        name(first).filter(|_| first != second && name(first) == name(second))
    }

    /// Adds the shape to a type that this nest sends, unless this nest has used another type of that shape.
    pub(crate) fn outgoing(&self, plane: &DataPlane, names: MessageType) -> MessageType {
        let known = lock(&self.0);
        let shape = known.values().find(|known| known.names == names).and_then(|own| own.shape);
        match shape.filter(|shape| only_type_of_shape(&known, *shape).is_some()) {
            Some(hash) => names.with_shape(&Shape { hash, program: own_program(plane) }),
            None => names,
        }
    }

    /// This nest's type for one that another build has sent under another name. That is so if this nest has never used
    /// the sent name, and has used exactly one type of the sent shape.
    pub(super) fn renamed(&self, plane: &DataPlane, sent: &MessageType) -> Option<MessageType> {
        let Shape { hash, program } = sent.shape()?;
        let known = lock(&self.0);
        let is_same_build = program.is_some() && program == own_program(plane);
        if is_same_build || known.values().any(|known| known.names.matches(sent)) {
            return None;
        }
        only_type_of_shape(&known, hash).cloned()
    }
}

fn only_type_of_shape(known: &BTreeMap<TypeId, KnownType>, shape: u64) -> Option<&MessageType> {
    let mut all = known.values().filter(|known| known.shape == Some(shape));
    all.next().filter(|_| all.next().is_none()).map(|known| &known.names)
}
