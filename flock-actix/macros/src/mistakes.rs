//! Reports mistakes beside the user's code. If an error replaced that code, further errors would
//! follow from it, and editors would lose their completion.

use std::fmt::Display;

use proc_macro2::TokenStream;
use quote::{ToTokens, quote};
use syn::{Error, Result};

/// The mistakes found so far. Its tokens are their compiler errors.
#[derive(Default)]
pub(crate) struct Mistakes(Vec<Error>);

impl Mistakes {
    pub(crate) fn note<T>(&mut self, result: Result<T>) -> Option<T> {
        result.map_err(|error| self.0.push(error)).ok()
    }

    pub(crate) fn add(&mut self, at: impl ToTokens, text: impl Display) {
        self.0.push(Error::new_spanned(at, text));
    }
}

impl ToTokens for Mistakes {
    fn to_tokens(&self, tokens: &mut TokenStream) {
        tokens.extend(self.0.iter().map(Error::to_compile_error));
    }
}

pub(crate) fn refuse<T>(at: impl ToTokens, text: impl Display) -> Result<T> {
    Err(Error::new_spanned(at, text))
}

/// Sets an option that may be given once.
pub(crate) fn set_once<T>(option: &mut Option<T>, value: T, at: impl ToTokens) -> Result<()> {
    if option.is_some() {
        return refuse(at, "this repeats or contradicts an earlier option; remove one of them");
    }
    *option = Some(value);
    Ok(())
}

/// Expands an item, or returns it unchanged with the error.
pub(crate) fn or_unchanged(
    item: TokenStream,
    expand: impl FnOnce(TokenStream) -> Result<TokenStream>,
) -> TokenStream {
    expand(item.clone()).unwrap_or_else(|error| {
        let error = error.into_compile_error();
        quote!(#error #item)
    })
}
