//! Finds the plain fields that a method with `&self` can't change.
//!
//! Stable Rust can't tell whether a type has a cell or a lock. So only types that are known to have none count.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

/// A standard type that has no interior mutability, however deep.
pub trait WithoutCells {}

macro_rules! without_cells {
    ($([$($part:ident),*]: $($whole:ty),*;)*) => {
        $(without_cells!(@each [$($part: WithoutCells),*] $($whole),*);)*
    };
    (@each $bounds:tt $($whole:ty),*) => { $(without_cells!(@one $bounds $whole);)* };
    (@one [$($bounds:tt)*] $whole:ty) => { impl<$($bounds)*> WithoutCells for $whole {} };
}

without_cells! {
    []: u8, u16, u32, u64, u128, usize, i8, i16, i32, i64, i128, isize, f32, f64;
    []: (), bool, char, String, &'static str, Box<str>, Duration, Instant, SystemTime;
    [A]: Option<A>, Box<A>, Rc<A>, Arc<A>, Vec<A>, VecDeque<A>, BTreeSet<A>, HashSet<A>;
    [A, B]: (A, B), BTreeMap<A, B>, HashMap<A, B>;
    [A, B, C]: (A, B, C);
}
