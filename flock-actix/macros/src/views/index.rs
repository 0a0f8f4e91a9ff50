//! The option `index(…)` of `#[view]` and `#[table]`.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::ext::IdentExt;
use syn::meta::ParseNestedMeta;
use syn::{Ident, Result, Type};

use crate::mistakes::refuse;
use crate::syntax::at;

const MAX_INDEXES: usize = 8;
const MAX_FIELDS: usize = 4;

/// The fields of each index.
#[derive(Default)]
pub(super) struct Indexes(Vec<Vec<Ident>>);

impl Indexes {
    pub(super) fn add(&mut self, option: &ParseNestedMeta<'_>) -> Result<()> {
        let mut fields = Vec::new();
        let read = option.parse_nested_meta(|field| {
            fields.push(field.path.require_ident()?.clone());
            Ok(())
        });
        if read.is_err() || !(1..=MAX_FIELDS).contains(&fields.len()) {
            let text = format!("name 1 to {MAX_FIELDS} fields of the row, as in `index(customer)`");
            return refuse(&option.path, text);
        } else if self.0.len() == MAX_INDEXES {
            return refuse(&option.path, format!("a view has at most {MAX_INDEXES} indexes"));
        } else if let Some(field) = fields.iter().find(|field| *field == "bird") {
            return refuse(field, "the column `bird` has an index already; remove this");
        }
        self.0.push(fields);
        Ok(())
    }

    /// A constant, so that the compiler checks the fields.
    pub(super) fn expand(&self, row: &Type) -> TokenStream {
        let index = quote!(::flock_actix::__private::views::Index);
        let all = self.0.iter().map(|fields| {
            let width = fields.len();
            let columns = fields.iter().map(|field| {
                let name = field.unraw().to_string();
                quote_spanned! {at(field)=>
                    ::flock_actix::__private::views::Index::column(
                        <#row as ::flock_actix::views::ViewRow>::COLUMNS, #name, #width
                    )
                }
            });
            quote!({
                const COLUMNS: &[::flock_actix::__private::views::Column] = &[#(#columns),*];
                #index::of(COLUMNS)
            })
        });
        quote!({
            const INDEXES: &[#index] = &[#(#all),*];
            INDEXES
        })
    }
}
