//! The macros for views.
//!
//! - `function`: `#[view]`, with `index` for that option. `row`: `#[derive(ViewRow)]`. `key`: `#[derive(ViewKey)]`.
//! - `table`: `#[derive(Table)]`. `optional`: the fields that a stored row may lack. `choice`: a column's type.

mod choice;
pub(crate) mod function;
mod index;
pub(crate) mod key;
mod optional;
pub(crate) mod row;
pub(crate) mod table;

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use quote::ToTokens;

/// Code as a text that depends on neither its layout nor the compiler. The id of a view is a hash of
/// such texts, so a change here makes all views fill again.
pub(crate) fn canonical_text(code: &impl ToTokens) -> String {
    fn spell(tokens: TokenStream) -> String {
        let word = |token| match token {
            TokenTree::Group(group) if group.delimiter() == Delimiter::None => {
                spell(group.stream())
            }
            // rustfmt adds a last comma when it breaks a line.
            TokenTree::Group(group) => {
                format!("({})", spell(group.stream()).trim_end_matches(", "))
            }
            other => format!("{other} "),
        };
        tokens.into_iter().map(word).collect()
    }
    spell(code.to_token_stream())
}
