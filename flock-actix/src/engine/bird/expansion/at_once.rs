//! Recognises the hand-written handlers that answer before they return. They need no channel, and none of
//! the code for answers that come later.

use actix::{Handler, Message, MessageResult};

use crate::engine::bird::expansion::Probe;

/// A handler's result that actix passes on unchanged, as the answer `R`. A user's type may change the
/// answer in its `MessageResponse`.
pub trait AtOnce<R> {}

impl<M: Message> AtOnce<M::Result> for MessageResult<M> {}
impl<T, E> AtOnce<Self> for Result<T, E> {}
impl<T> AtOnce<Self> for Option<T> {}
impl<T> AtOnce<Self> for Vec<T> {}

macro_rules! plain {
    ($($plain:ty),*) => { $(impl AtOnce<Self> for $plain {})* };
}

plain!((), bool, u8, u16, u32, u64, usize, i8, i16, i32, i64, isize, f32, f64, String);

impl<B: Handler<M, Result: AtOnce<M::Result>>, M: Message> Probe<(B, M)> {
    /// The species' handler of this message returns its answer.
    pub const ANSWERS_AT_ONCE: bool = true;
}
