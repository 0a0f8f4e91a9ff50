//! `#[derive(ViewRow)]`.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::ext::IdentExt;
use syn::{Data, DataStruct, DeriveInput, Field, Fields, Ident, Result};

use crate::mistakes::refuse;
use crate::syntax::{at, named};
use crate::views::spelled;

const MAX_FIELDS: usize = 64;

/// The type of a field's column, as `#[view_row(…)]` chooses it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Choice {
    ByType,
    Text,
    Json,
}

pub(crate) fn expand(item: TokenStream) -> Result<TokenStream> {
    let DeriveInput { ident, attrs, generics, data, .. } = syn::parse2(item)?;
    let fields: Vec<_> = match data {
        Data::Struct(DataStruct { fields: Fields::Named(it), .. }) => {
            it.named.into_iter().collect()
        }
        _ => Vec::new(),
    };
    if !(1..=MAX_FIELDS).contains(&fields.len()) || !generics.params.is_empty() {
        return refuse(
            ident,
            format!("a row is a struct with 1 to {MAX_FIELDS} named fields, and isn't generic"),
        );
    }
    if let Some(field) = fields.iter().find(|it| name(it) == "bird") {
        return refuse(
            &field.ident,
            "in SQL, the column `bird` has the bird's name; rename this field",
        );
    }
    for key in fields.iter().flat_map(|it| named(&it.attrs, "key")) {
        let text = "`#[key]` has no options; to sort a field the other way, wrap it in `Reverse`";
        key.meta.require_path_only().or_else(|_| refuse(&key, text))?;
    }
    let (private, view_key) =
        (quote!(::flock_actix::__private::views), quote!(::flock_actix::views::ViewKey));
    let keys = || fields.iter().filter(|it| !named(&it.attrs, "key").is_empty());
    let key_list = keys().rev().fold(quote!(()), |rest, Field { ty, .. }| quote!((#ty, #rest)));
    let of = |Field { ty, .. }: &Field| quote!(<#private::FieldOf<#ty>>::FIELD);
    let (key_names, key_fields) = (keys().map(name).collect::<Vec<_>>().join(" "), keys().map(of));
    let bytes = quote!(_bytes);
    let writes = keys().map(|Field { ident, ty, .. }| quote_spanned!(at(ty)=> <#ty as #view_key>::write_key(&row.#ident, #bytes);));
    let row = quote_spanned!(at(&ident)=> row);
    let (names, members) = (fields.iter().map(name), fields.iter().map(|it| &it.ident));
    if let Some(misplaced) = named(&attrs, "view_row").first() {
        return refuse(misplaced, "put this on a field");
    }
    let choices = fields.iter().map(Choice::of).collect::<Result<Vec<_>>>()?;
    let chosen = || fields.iter().zip(&choices);
    let all: Vec<_> = chosen().map(|(field, choice)| choice.apply(of(field))).collect();
    let unchosen = chosen().filter(|(_, it)| **it == Choice::ByType).map(|(field, _)| {
        let name = name(field);
        let ty = &field.ty;
        quote!(#private::FieldType {
            name: #name,
            kind: <#private::FieldOf<#ty>>::FIELD.kind,
            type_name: ::core::any::type_name::<#ty>(),
            is_plain_enum: <#private::FieldOf<#ty>>::IS_PLAIN_ENUM,
        })
    });
    let code = fields.iter().map(|Field { attrs, ident, ty, .. }| {
        let serde = named(attrs, "serde");
        quote!(#(#serde)* #ident: #ty)
    });
    let serde = named(&attrs, "serde");
    let code = spelled(&quote!(#(#serde)* #(#code)*));
    Ok(quote! {
        const _: () = {
            use #private::AsJson as _;

            impl ::flock_actix::views::ViewRow for #ident {
                type Key = #key_list;

                const COLUMNS: &'static [#private::Column] = &[#(#private::Column { name: #names, kind: #all.kind }),*];
                const KEY_SHAPE: u64 = #private::shape(#key_names, &[#(#key_fields.shape),*]);
                const SHAPE: u64 = #private::shape(#code, &[Self::KEY_SHAPE, #(#all.shape, #all.kind as u64),*]);

                fn write_key(&self, #bytes: &mut ::std::vec::Vec<u8>) {
                    let #row = self;
                    #(#writes)*
                }

                fn cells(&self) -> ::std::vec::Vec<#private::Json> {
                    ::std::vec![#(#all.json(&self.#members)),*]
                }

                fn field_types() -> ::std::vec::Vec<#private::FieldType> {
                    ::std::vec![#(#unchosen),*]
                }
            }
        };
    })
}

impl Choice {
    fn of(field: &Field) -> Result<Self> {
        let attributes = named(&field.attrs, "view_row");
        let Some(last) = attributes.last() else { return Ok(Self::ByType) };
        match last.parse_args::<Ident>() {
            Ok(word) if attributes.len() == 1 && word == "text" => Ok(Self::Text),
            Ok(word) if attributes.len() == 1 && word == "json" => Ok(Self::Json),
            _ => refuse(last, "write either `#[view_row(text)]` or `#[view_row(json)]`"),
        }
    }

    fn apply(self, field: TokenStream) -> TokenStream {
        match self {
            Self::ByType => field,
            Self::Text => quote!(#field.as_text()),
            Self::Json => quote!(#field.as_json()),
        }
    }
}

fn name(field: &Field) -> String {
    field.ident.as_ref().map(|it| it.unraw().to_string()).unwrap_or_default()
}
