//! `#[derive(Table)]`. A table and each of its lists become a view, with a row type of its own.
//!
//! - `options`: reads `#[table(…)]` on the struct. `serde_options`: reads `#[serde(…)]`.
//! - `columns`: makes the columns from the id, the key and the fields.
//! - `row_type`: writes a row type. `definition`: writes and registers its view.

mod columns;
mod definition;
mod options;
mod row_type;
pub(super) mod serde_options;

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Data, DataStruct, DeriveInput, Fields, FieldsNamed, Result};

use crate::mistakes::refuse;
use crate::views::table::columns::Columns;
use crate::views::table::options::Options;
use crate::views::table::row_type::RowType;
use crate::views::table::serde_options::SerdeOptions;

struct Table<'a> {
    /// The user's struct.
    item: &'a DeriveInput,
    serde: &'a SerdeOptions,
    options: Options,
    columns: Columns,
}

pub(crate) fn expand(item: TokenStream) -> Result<TokenStream> {
    let item = &syn::parse2(item)?;
    let fields = named_fields(item)?;
    let serde = &SerdeOptions::read(&item.attrs);
    let expand = |options| {
        let columns = Columns::read(&item.ident, fields, &options)?;
        Table { item, serde, options, columns }.expand()
    };
    Options::read_all(item)?.into_iter().map(expand).collect()
}

fn named_fields(item: &DeriveInput) -> Result<&FieldsNamed> {
    match &item.data {
        _ if !item.generics.params.is_empty() => {
            refuse(&item.generics, "a table can't be generic; use concrete types in its fields")
        }
        Data::Struct(DataStruct { fields: Fields::Named(fields), .. }) => Ok(fields),
        _ => refuse(
            &item.ident,
            "a table is a struct with named fields; derive `Table` for a struct inside this type and \
             implement `HasRow`, or write a `#[view]`",
        ),
    }
}

impl Table<'_> {
    fn expand(&self) -> Result<TokenStream> {
        if let Some(into) = self.serde.find("into").filter(|_| self.options.only.is_none()) {
            let text = "a table copies the fields as they are, also those that this conversion hides or \
                        drops; name its fields, as in `only(plan, created)`";
            return refuse(into, text);
        }
        let mut structs = TokenStream::new();
        let mut impls = definition::shared(self);
        for view in self.options.views() {
            let row = RowType::new(self, view)?;
            structs.extend(row.define());
            impls.extend(row.implement()?);
            impls.extend(definition::implement(self, view));
        }
        Ok(quote!(#structs const _: () = { #impls };))
    }
}
