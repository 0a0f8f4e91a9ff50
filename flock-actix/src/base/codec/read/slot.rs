//! Hides the type of a value from the code that decodes it, so that this code is compiled only once.

use std::any::type_name;

use serde::de::DeserializeOwned;

use crate::base::codec::format::Error;
use crate::base::codec::read::Input;

/// The destination of a value that is being decoded: an `Option` of its type.
pub(crate) trait Slot {
    fn fill(&mut self, input: &mut Input<'_>) -> Result<(), Error>;
    fn type_name(&self) -> &'static str;
}

impl<T: DeserializeOwned> Slot for Option<T> {
    fn fill(&mut self, input: &mut Input<'_>) -> Result<(), Error> {
        input.read_into(self)
    }

    fn type_name(&self) -> &'static str {
        type_name::<T>()
    }
}

/// Takes the value from a slot whose decoding has succeeded.
#[inline]
pub(crate) fn filled<T>(slot: Option<T>) -> T {
    let Some(value) = slot else { is_empty() };
    value
}

#[cold]
fn is_empty() -> ! {
    unreachable!("a decoding either fills its slot or fails")
}
