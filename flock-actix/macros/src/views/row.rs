//! `#[derive(ViewRow)]`.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::ext::IdentExt;
use syn::{Data, DataStruct, DeriveInput, Field, Fields, Result};

use crate::mistakes::refuse;
use crate::syntax::{at, named};
use crate::views::choice::ColumnChoice;
use crate::views::table::serde_options::SerdeOptions;
use crate::views::{canonical_text, optional};

pub(super) const MAX_FIELDS: usize = 64;

/// How a row treats one field. A table changes this for some of its columns.
pub(super) struct FieldAccess {
    /// The field's `Field`, before its [`ColumnChoice`].
    pub(super) column: TokenStream,
    /// The `Field` that gives the shape of a key.
    pub(super) key_column: TokenStream,
    /// The function that writes the field as a key.
    pub(super) write_key: TokenStream,
    /// The row that gives the key and the column their value: `self`, or `_stored`.
    pub(super) source: TokenStream,
    /// What serde writes into the column, unless that is the field itself.
    pub(super) written: Option<TokenStream>,
    /// The function that deserializes what `written` has produced. `None` if the field's own type does that.
    pub(super) read: Option<TokenStream>,
    /// The `option` of a `FieldType`.
    pub(super) option: Option<&'static str>,
    /// Whether a nest checks that SQL won't misread the column.
    pub(super) is_checked: bool,
}

pub(crate) fn expand(item: TokenStream) -> Result<TokenStream> {
    implement(syn::parse2(item)?, &FieldAccess::of)
}

pub(super) fn implement(
    item: DeriveInput,
    access: &dyn Fn(&Field) -> FieldAccess,
) -> Result<TokenStream> {
    let DeriveInput { ident, attrs, generics, data, .. } = item;
    let fields: Vec<_> = match data {
        Data::Struct(DataStruct { fields: Fields::Named(fields), .. }) => {
            fields.named.into_iter().collect()
        }
        _ => Vec::new(),
    };
    if !(1..=MAX_FIELDS).contains(&fields.len()) || !generics.params.is_empty() {
        return refuse(
            ident,
            format!("a row is a struct with 1 to {MAX_FIELDS} named fields, and isn't generic"),
        );
    }
    if let Some(field) = fields.iter().find(|field| name(field) == "bird") {
        return refuse(
            &field.ident,
            "in SQL, the column `bird` has the bird's name; rename this field",
        );
    }
    for key in fields.iter().flat_map(|field| named(&field.attrs, "key")) {
        let text = "`#[key]` has no options; to sort a field the other way, wrap it in `Reverse`";
        key.meta.require_path_only().or_else(|_| refuse(&key, text))?;
    }
    let private = quote!(::flock_actix::__private::views);
    let keys = || fields.iter().filter(|field| !named(&field.attrs, "key").is_empty());
    let key_list = keys().rev().fold(quote!(()), |rest, Field { ty, .. }| quote!((#ty, #rest)));
    let key_names = keys().map(name).collect::<Vec<_>>().join(" ");
    let key_fields = keys().map(|field| access(field).key_column);
    let bytes = quote!(_bytes);
    let row = quote_spanned!(at(&ident)=> row);
    let writes = keys().map(|field @ Field { ident, ty, .. }| {
        let FieldAccess { write_key, source, .. } = access(field);
        let write = quote_spanned!(at(ty)=> #write_key(&row.#ident, #bytes););
        quote!(let #row = #source; #write)
    });
    let names = fields.iter().map(name);
    if let Some(misplaced) = named(&attrs, "view_row").first() {
        return refuse(misplaced, "put this on a field");
    }
    let choices = fields.iter().map(ColumnChoice::of_field).collect::<Result<Vec<_>>>()?;
    let chosen = || fields.iter().zip(choices.iter().map(Option::as_ref));
    let all: Vec<_> = chosen().map(|(field, choice)| access(field).chosen_column(choice)).collect();
    let cells = chosen().map(|(field, choice)| access(field).cell(field, choice));
    let opaque = chosen().filter_map(|(field, choice)| access(field).is_opaque(choice));
    let unchosen = chosen().filter(|(_, choice)| choice.is_none());
    let unchosen = unchosen.filter_map(|(field, _)| access(field).field_type(field));
    let code = fields.iter().map(|Field { attrs, ident, ty, .. }| {
        let serde = named(attrs, "serde");
        quote!(#(#serde)* #ident: #ty)
    });
    let serde = named(&attrs, "serde");
    let code = canonical_text(&quote!(#(#serde)* #(#code)*));
    let optional = optional::constants(&attrs, &fields, &all);
    Ok(quote! {
        const _: () = {
            use #private::AsJson as _;

            impl ::flock_actix::views::ViewRow for #ident {
                type Key = #key_list;

                const COLUMNS: &'static [#private::Column] = &[#(#private::Column { name: #names, kind: #all.kind }),*];
                const KEY_SHAPE: u64 = #private::shape(#key_names, &[#(#key_fields.shape),*]);
                const SHAPE: u64 = #private::shape(#code, &[Self::KEY_SHAPE, #(#all.shape, #all.kind as u64),*]);
                const HAS_OPAQUE_FIELDS: bool = false #(|| #opaque)*;
                #optional

                fn write_key(&self, _stored: &Self, #bytes: &mut ::std::vec::Vec<u8>) {
                    #(
                        let _start = #bytes.len();
                        #writes
                        #private::shorten(#bytes, _start);
                    )*
                }

                fn cells(&self, _stored: &Self) -> ::std::vec::Vec<#private::Json> {
                    ::std::vec![#(#cells),*]
                }

                fn field_types() -> ::std::vec::Vec<#private::FieldType> {
                    ::std::vec![#(#unchosen),*]
                }
            }
        };
    })
}

impl FieldAccess {
    pub(super) fn of(Field { attrs, ty, .. }: &Field) -> Self {
        let view_key = quote!(::flock_actix::views::ViewKey);
        let column = quote!(<::flock_actix::__private::views::FieldOf<#ty>>::FIELD);
        // serde may round a time. Any other field may be skipped or masked, and still sort the rows.
        let source = if SerdeOptions::read(attrs).is_stored() {
            quote!(if #column.is_time { _stored } else { self })
        } else {
            quote!(self)
        };
        Self {
            key_column: column.clone(),
            column,
            write_key: quote_spanned!(at(ty)=> <#ty as #view_key>::write_key),
            source,
            written: None,
            read: None,
            option: None,
            is_checked: true,
        }
    }

    fn chosen_column(&self, choice: Option<&ColumnChoice>) -> TokenStream {
        let Some(choice) = choice else { return self.column.clone() };
        let mut column = choice.apply(&self.column);
        if matches!(choice, ColumnChoice::As(_)) && self.written.is_some() {
            column.extend(quote!(.with_other_values()));
        }
        column
    }

    /// The condition that the column can have fields which Flock doesn't know. `None` if it is one value.
    fn is_opaque(&self, choice: Option<&ColumnChoice>) -> Option<TokenStream> {
        let column = &self.column;
        let is_one_value = matches!(choice, Some(ColumnChoice::Decimal | ColumnChoice::As(_)));
        (!is_one_value && self.option.is_none()).then(|| quote!(#column.is_opaque()))
    }

    fn cell(&self, Field { ident, .. }: &Field, choice: Option<&ColumnChoice>) -> TokenStream {
        let column = self.chosen_column(choice);
        let source = &self.source;
        let written = self.written.clone().unwrap_or_else(|| quote!(self.#ident));
        if matches!(choice, Some(ColumnChoice::As(_))) {
            quote!(#column.json_from(&#written))
        } else {
            quote!(#column.json({ let _row: &Self = #source; &_row.#ident }, &#written))
        }
    }

    /// The `FieldType` of a field without a [`ColumnChoice`].
    fn field_type(self, field @ Field { ty, .. }: &Field) -> Option<TokenStream> {
        let private = quote!(::flock_actix::__private::views);
        let of_type = quote!(<#private::FieldOf<#ty>>);
        let name = name(field);
        let option = self.option.map_or(quote!(None), |option| quote!(Some(#option)));
        let read = self.read.unwrap_or_else(|| quote!(#of_type::READ));
        let renamed_variant = if self.written.is_some() {
            quote!(|| ::core::option::Option::None)
        } else {
            quote!(#of_type::RENAMED_VARIANT)
        };
        self.is_checked.then(|| {
            quote!(#private::FieldType {
                name: #name,
                option: ::core::option::Option::#option,
                kind: #of_type::FIELD.kind,
                type_name: ::core::any::type_name::<#ty>(),
                read: #read,
                renamed_variant: #renamed_variant,
            })
        })
    }
}

fn name(field: &Field) -> String {
    field.ident.as_ref().map(|ident| ident.unraw().to_string()).unwrap_or_default()
}
