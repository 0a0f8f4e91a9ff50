//! Writes the view of a table or a list, and registers it with its species.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::ext::IdentExt;

use crate::syntax::{at, without_self};
use crate::views::canonical_text;
use crate::views::table::Table;
use crate::views::table::columns::{Column, Origin};
use crate::views::table::options::{Options, RowSource, View};

/// What all views of a table use. Each check is here, so that a mistake is reported once.
pub(super) fn shared(table: &Table<'_>) -> TokenStream {
    let Options { species, only, own: View { row, .. }, .. } = &table.options;
    let span = at(species);
    let item = &table.item.ident;
    let private = quote_spanned!(span=> ::flock_actix::__private);
    let has_id = quote_spanned!(span=> { <#private::Probe<#species>>::ID_PREFIX.is_some() });
    let field = field_bound(table);
    let is_shown = only.is_none().then(
        || quote_spanned!(span=> const _: () = #private::tables::refuse_hidden::<#species>();),
    );
    let values = table.columns.0.iter().map(|Column { name, origin, ty, .. }| {
        let span = at(name);
        let source = match origin {
            Origin::Id => return quote_spanned!(span=> #name: id),
            Origin::Key => quote_spanned!(span=> _key),
            Origin::Field(field) => quote_spanned!(span=> &_item.#field),
        };
        quote_spanned!(span=> #name: <::flock_actix::__private::tables::ValueOf<#ty>>::copy(#source)?)
    });
    quote_spanned! {span=>
        use #private::Otherwise as _;
        use #private::tables::AnyValue as _;

        #is_shown

        // The types are parameters, because the species may be less visible than the row.
        impl<__Id, __Field: #private::tables::Container> #private::tables::TableRow for #row
        where
            #species: #private::tables::Identity<#has_id, Id = __Id>,
            #field
        {
            type Id = __Id;
            type Key = __Field::Key;
            type Value = __Field::Value;
        }

        type __FlockId = <#row as #private::tables::TableRow>::Id;
        type __FlockKey = <#row as #private::tables::TableRow>::Key;
        type __FlockValue = <#row as #private::tables::TableRow>::Value;

        fn __flock_row(name: &::flock_actix::birds::BirdName, _key: &__FlockKey, value: &__FlockValue)
            -> ::core::result::Result<::core::option::Option<#row>, ::std::string::String>
        {
            let copy = |_item: &#item| {
                let id = <#species as #private::tables::Identity<#has_id>>::id(name)?;
                ::core::result::Result::Ok(#row { #(#values),* })
            };
            <__FlockValue as ::flock_actix::views::HasRow<#item>>::row(value).map(copy).transpose()
        }
    }
}

/// Makes `__Field` the type of the bird's field that has the rows.
fn field_bound(table: &Table<'_>) -> TokenStream {
    let Options { species, row_source, stored, .. } = &table.options;
    let span = at(species);
    let private = quote_spanned!(span=> ::flock_actix::__private);
    if let Some(stored) = stored {
        let stored = without_self(stored, &table.item.ident);
        return quote_spanned!(span=> #stored: #private::Is<true, Type = __Field>);
    }
    let place = match row_source {
        RowSource::State => quote!(State),
        RowSource::Map(None) => quote!(UnnamedMap),
        RowSource::Map(Some(name)) => quote!(Map(#name)),
        RowSource::Log(name) => quote!(Log(#name)),
    };
    quote_spanned! {span=>
        #species: #private::FieldAt<
            { #private::tables::Place::#place.find(<#private::Probe<#species>>::STORED_FIELDS) },
            Type = __Field,
        >
    }
}

pub(super) fn implement(table: &Table<'_>, view: &View) -> TokenStream {
    let Options { species, row_source, version, .. } = &table.options;
    let View { name, row, continues, extends, indexes, .. } = view;
    let span = at(species);
    let private = quote_spanned!(span=> ::flock_actix::__private);
    let (constructor, source) = match row_source {
        RowSource::State => (quote!(of_state::<#species, _, _>), None),
        RowSource::Map(map) => {
            let map = map.as_ref().map_or(quote!(None), |name| quote!(Some(#name)));
            (quote!(of_entries::<#species, _, _, _>), Some(quote!(::core::option::Option::#map,)))
        }
        RowSource::Log(log) => (quote!(of_items::<#species, _, _>), Some(quote!(#log,))),
    };
    // Without the fields, so that a new column leaves this hash as it is.
    let code = canonical_text(&match row_source {
        RowSource::State => quote!(table),
        RowSource::Map(map) => quote!(table map #map),
        RowSource::Log(log) => quote!(table log #log),
    });
    let names = table.columns.0.iter().map(|column| &column.name);
    let indexes = indexes.expand(&syn::parse_quote!(#row));
    // The lists have the same column, and so share its index.
    let is_list = *row != table.options.own.row;
    let id =
        table.columns.0.iter().filter(|column| matches!(column.origin, Origin::Id) && !is_list);
    let id = id.map(|column| column.name.unraw().to_string());
    quote_spanned! {span=>
        impl ::flock_actix::views::View for #row {
            const NAME: &'static str = #name;

            fn definition() -> #private::views::Definition {
                let code = const { #private::views::shape(#code, &[#version]) };
                #private::views::Definition::#constructor(code, #source |name, key, value| {
                    let row = __flock_row(name, key, value)?.map(|row| Self { #(#names: row.#names),* });
                    ::core::result::Result::Ok(#private::views::Rows::of(row))
                })
                .continuing(&[#(#continues),*])
                .extending(&[#(#extends),*])
                .of_table()
                .indexed(#indexes)
                #(.identified_by(#id))*
            }
        }

        #private::inventory::submit! { #private::tables::Registration::of::<#species, #row>() }
    }
}
