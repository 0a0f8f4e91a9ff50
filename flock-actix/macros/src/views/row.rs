//! `#[derive(ViewRow)]`.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::ext::IdentExt;
use syn::{Data, DataStruct, DeriveInput, Field, Fields, Ident, Result};

use crate::mistakes::refuse;
use crate::syntax::{at, named};
use crate::views::{optional, spelled};

pub(super) const MAX_FIELDS: usize = 64;

/// The type of a field's column, as `#[view_row(…)]` chooses it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Choice {
    ByType,
    Text,
    Json,
}

/// How a row treats one field. A table changes this for some of its columns.
pub(super) struct Access {
    /// The field's `Field`, before its [`Choice`].
    pub(super) column: TokenStream,
    /// The function that writes the field as a key.
    pub(super) write_key: TokenStream,
    /// What serde writes into the column, unless that is the field itself.
    pub(super) written: Option<TokenStream>,
    pub(super) warns_of_json: bool,
}

pub(crate) fn expand(item: TokenStream) -> Result<TokenStream> {
    implement(syn::parse2(item)?, &Access::of)
}

pub(super) fn implement(
    item: DeriveInput,
    access: &dyn Fn(&Field) -> Access,
) -> Result<TokenStream> {
    let DeriveInput { ident, attrs, generics, data, .. } = item;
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
    let private = quote!(::flock_actix::__private::views);
    let keys = || fields.iter().filter(|it| !named(&it.attrs, "key").is_empty());
    let key_list = keys().rev().fold(quote!(()), |rest, Field { ty, .. }| quote!((#ty, #rest)));
    let of = |field: &Field| access(field).column;
    let (key_names, key_fields) = (keys().map(name).collect::<Vec<_>>().join(" "), keys().map(of));
    let bytes = quote!(_bytes);
    let writes = keys().map(|field @ Field { ident, ty, .. }| {
        let write_key = access(field).write_key;
        quote_spanned!(at(ty)=> #write_key(&row.#ident, #bytes);)
    });
    let row = quote_spanned!(at(&ident)=> row);
    let names = fields.iter().map(name);
    if let Some(misplaced) = named(&attrs, "view_row").first() {
        return refuse(misplaced, "put this on a field");
    }
    let choices = fields.iter().map(Choice::of).collect::<Result<Vec<_>>>()?;
    let chosen = || fields.iter().zip(&choices);
    let all: Vec<_> = chosen().map(|(field, choice)| choice.apply(of(field))).collect();
    let cells = fields.iter().zip(&all).map(|(field, column)| access(field).cell(field, column));
    let unchosen = chosen().filter(|(_, it)| **it == Choice::ByType);
    let unchosen = unchosen.filter(|(field, _)| access(field).warns_of_json).map(|(field, _)| {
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
    let optional = optional::constants(&attrs, &fields, &all);
    Ok(quote! {
        const _: () = {
            use #private::AsJson as _;

            impl ::flock_actix::views::ViewRow for #ident {
                type Key = #key_list;

                const COLUMNS: &'static [#private::Column] = &[#(#private::Column { name: #names, kind: #all.kind }),*];
                const KEY_SHAPE: u64 = #private::shape(#key_names, &[#(#key_fields.shape),*]);
                const SHAPE: u64 = #private::shape(#code, &[Self::KEY_SHAPE, #(#all.shape, #all.kind as u64),*]);
                #optional

                fn write_key(&self, #bytes: &mut ::std::vec::Vec<u8>) {
                    let #row = self;
                    #(
                        let _start = #bytes.len();
                        #writes
                        #private::shorten(#bytes, _start);
                    )*
                }

                fn cells(&self) -> ::std::vec::Vec<#private::Json> {
                    ::std::vec![#(#cells),*]
                }

                fn field_types() -> ::std::vec::Vec<#private::FieldType> {
                    ::std::vec![#(#unchosen),*]
                }
            }
        };
    })
}

impl Access {
    pub(super) fn of(Field { ty, .. }: &Field) -> Self {
        let view_key = quote!(::flock_actix::views::ViewKey);
        Self {
            column: quote!(<::flock_actix::__private::views::FieldOf<#ty>>::FIELD),
            write_key: quote_spanned!(at(ty)=> <#ty as #view_key>::write_key),
            written: None,
            warns_of_json: true,
        }
    }

    fn cell(&self, Field { ident, .. }: &Field, column: &TokenStream) -> TokenStream {
        match &self.written {
            Some(written) => quote!(#column.json_as(&self.#ident, &#written)),
            None => quote!(#column.json(&self.#ident)),
        }
    }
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
