//! Distinguishes the fields that a stored row may lack from those that it must have.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Attribute, Field};

use crate::syntax::{last_segment, named};
use crate::views::canonical_text;
use crate::views::table::serde_options::SerdeOptions;

/// Constants of `ViewRow`. `columns` has the `Field` of each field. A table's id is a hash of
/// `REQUIRED_SHAPE`, so a change here makes all tables fill again. `Spelling::hash` repeats both hashes.
pub(super) fn constants(
    of_row: &[Attribute],
    fields: &[Field],
    columns: &[TokenStream],
) -> TokenStream {
    let private = quote!(::flock_actix::__private::views);
    let shape = quote!(#private::shape);
    let mut required: Vec<_> =
        fields.iter().zip(columns).filter(|(field, _)| !is_optional(field)).collect();
    required.sort_by_key(|(field, _)| field.ident.clone());
    let has_optional = required.len() < fields.len();
    let shapes = required.iter().map(|(Field { attrs, ident, ty, .. }, column)| {
        let serde = named(attrs, "serde");
        let code = canonical_text(&quote!(#(#serde)* #ident: #ty));
        quote!(#shape(#code, &[#column.shape, #column.kind as u64]))
    });
    let positions = required
        .iter()
        .filter_map(|(wanted, _)| fields.iter().position(|field| field.ident == wanted.ident));
    let spellings = fields.iter().zip(columns).map(|(Field { attrs, ident, ty, .. }, column)| {
        let serde = named(attrs, "serde");
        let head = canonical_text(&quote!(#(#serde)* #ident:));
        let ty = canonical_text(ty);
        quote!(#private::FieldSpelling { head: #head, ty: #ty, shape: #column.shape })
    });
    let serde = named(of_row, "serde");
    let code = canonical_text(&quote!(#(#serde)*));
    let denies_unknown = SerdeOptions::read(of_row).find("deny_unknown_fields").is_some();
    quote! {
        const REQUIRED_SHAPE: u64 = #shape(#code, &[Self::KEY_SHAPE, #(#shapes),*]);
        const SPELLING: #private::Spelling = #private::Spelling {
            attributes: #code,
            fields: &[#(#spellings),*],
            required: &[#(#positions),*],
        };
        const HAS_OPTIONAL_FIELDS: bool = #has_optional;
        const DENIES_UNKNOWN_FIELDS: bool = #denies_unknown;
    }
}

fn is_optional(field: &Field) -> bool {
    let serde = SerdeOptions::read(&field.attrs);
    let has = |word| serde.find(word).is_some();
    let is_option = last_segment(&field.ty).is_some_and(|segment| segment.ident == "Option");
    // With a function of its own, serde requires even an `Option`.
    let may_be_absent = has("default") || is_option && !has("with") && !has("deserialize_with");
    may_be_absent && named(&field.attrs, "key").is_empty()
}
