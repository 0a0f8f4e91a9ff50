//! Writes the row type of a table or a list.

use proc_macro2::{TokenStream, TokenTree};
use quote::{format_ident, quote, quote_spanned};
use syn::ext::IdentExt;
use syn::{Field, Ident, Result};

use crate::syntax::at;
use crate::views::row::{self, FieldAccess};
use crate::views::table::Table;
use crate::views::table::columns::{Column, Origin};
use crate::views::table::options::View;

pub(super) struct RowType<'a> {
    table: &'a Table<'a>,
    view: &'a View,
    /// The columns that sort the rows.
    keys: Vec<&'a Column>,
}

impl<'a> RowType<'a> {
    pub(super) fn new(table: &'a Table<'a>, view: &'a View) -> Result<Self> {
        let columns = &table.columns;
        let order = view.order.as_deref().unwrap_or_default();
        let for_ties = columns
            .0
            .iter()
            .filter(|column| column.field().is_none() && !order.contains(&column.name));
        let keys = order.iter().map(|name| columns.find(name)).chain(for_ties.map(Ok));
        let keys = keys.collect::<Result<_>>()?;
        Ok(Self { table, view, keys })
    }

    pub(super) fn define(&self) -> TokenStream {
        let Table { item, serde, options, columns } = self.table;
        let visibility = &item.vis;
        let row = &self.view.row;
        let keys: Vec<_> = self.keys.iter().map(|key| key.name.to_string()).collect();
        let doc = format!(
            "A row of the table `{}`, sorted by `({})`.",
            options.own.name,
            keys.join(", ")
        );
        let rename_all = serde.find("rename_all");
        let fields = columns.0.iter().map(|column @ Column { name, ty, serde, .. }| {
            let doc = format!("The column `{name}`.");
            let options = serde.of_copy();
            let default = self
                .inherited_default(column)
                .map(|function| format!("{row}::{function}"))
                .into_iter();
            quote!(#[doc = #doc] #[serde(#(#options,)* #(default = #default)*)] pub #name: #ty)
        });
        quote! {
            #[doc = #doc]
            #[derive(::flock_actix::__private::serde::Serialize, ::flock_actix::__private::serde::Deserialize)]
            #[serde(crate = "::flock_actix::__private::serde", #rename_all)]
            #[allow(private_interfaces)]
            #visibility struct #row { #(#fields),* }
        }
    }

    pub(super) fn implement(&self) -> Result<TokenStream> {
        let view_row = row::implement(syn::parse2(self.long_form())?, &|field| self.access(field))?;
        let defaults = self.defaults();
        let usual = self.usual_traits();
        Ok(quote!(#view_row #defaults #usual))
    }

    /// The row as `#[derive(ViewRow)]` takes it. The view's id is a hash of this text, so it doesn't name
    /// the user's struct or species, and a change here makes all tables fill again.
    fn long_form(&self) -> TokenStream {
        let is_key = |column: &Column| self.keys.iter().any(|key| key.name == column.name);
        let others = self.table.columns.0.iter().filter(|column| !is_key(column));
        let fields = self.keys.iter().copied().chain(others).map(|column| {
            let Column { name, origin, ty, choice, serde } = column;
            let key = is_key(column).then(|| quote!(#[key]));
            let choice = choice.iter();
            let default = self.inherited_default(column).map(|_| quote!(#[serde(default)]));
            let options = serde.of_copy();
            let ty = match origin {
                Origin::Id => &quote!(__FlockId),
                Origin::Key => &quote!(__FlockKey),
                Origin::Field(_) => ty,
            };
            quote!(#key #(#[view_row(#choice)])* #default #(#[serde(#options)])* #name: #ty)
        });
        let row = &self.view.row;
        let rename_all = self.table.serde.find("rename_all").into_iter();
        quote!(#(#[serde(#rename_all)])* struct #row { #(#fields),* })
    }

    fn access(&self, field: &Field) -> FieldAccess {
        let mut access = FieldAccess::of(field);
        let is_field = |name: &Ident| field.ident.as_ref() == Some(name);
        let Some(column) = self.table.columns.0.iter().find(|column| is_field(&column.name)) else {
            return access;
        };
        let Column { name, ty, .. } = column;
        // A list has the columns of its table, which is checked.
        access.is_checked = self.view.row == self.table.options.own.row;
        // Take the value after a round trip through serde. The bird's field has the same serde options, so that is
        // also its value once the bird has slept and hatched again.
        access.source = quote!(_stored);
        access.write_key = match self.view.order.iter().flatten().find(|key| is_field(key)) {
            Some(key) => {
                let ty = located_at(key, ty);
                quote_spanned!(at(key)=> <#ty as ::flock_actix::views::ViewKey>::write_key)
            }
            None if self.view.order.is_none() => {
                let ty = located_at(name, ty);
                quote_spanned!(at(name)=> <#ty as ::flock_actix::__private::tables::SortsTable>::write_key)
            }
            None => quote!(<::flock_actix::__private::tables::ValueOf<#ty>>::write_key),
        };
        access.option = match column.origin {
            Origin::Id => Some("id"),
            Origin::Key => Some("key"),
            Origin::Field(_) => None,
        };
        if access.option.is_some() {
            access.key_column.extend(quote!(.of_identity()));
            if column.choice.is_none() {
                access.column = access.key_column.clone();
            }
        }
        if let Some(serializer) = column.serde.serializer() {
            let serde = quote!(::flock_actix::__private::serde);
            access.column.extend(quote!(.with_serializer()));
            access.key_column = access.column.clone();
            access.read = column
                .serde
                .deserializer()
                .map(|deserializer| quote!(|_probe| #deserializer(_probe).ok().map(|_: #ty| ())));
            let is_absent = column.serde.path("skip_serializing_if").into_iter();
            access.written = Some(quote!({
                struct __FlockWritten<'a>(&'a #ty);
                impl #serde::Serialize for __FlockWritten<'_> {
                    fn serialize<__S: #serde::Serializer>(&self, __out: __S)
                        -> ::core::result::Result<__S::Ok, __S::Error>
                    {
                        #(if #is_absent(self.0) { return __out.serialize_none(); })*
                        #serializer(self.0, __out)
                    }
                }
                __FlockWritten(&self.#name)
            }));
        }
        access
    }

    /// The name of the function for a column whose default is that of the whole struct.
    fn inherited_default(&self, column: &Column) -> Option<Ident> {
        let field = column.field().filter(|_| column.serde.find("default").is_none())?;
        self.table.serde.find("default").map(|_| format_ident!("__default_of_{field}"))
    }

    fn defaults(&self) -> TokenStream {
        let Table { item, serde, columns, .. } = self.table;
        let item = &item.ident;
        let by_trait = quote!(<#item as ::core::default::Default>::default);
        let default = serde.path("default").map_or(by_trait, |path| quote!(#path));
        let functions = columns.0.iter().filter_map(|column @ Column { ty, .. }| {
            let function = self.inherited_default(column)?;
            let field = column.field();
            Some(quote!(fn #function() -> #ty { #default().#field }))
        });
        let row = &self.view.row;
        quote!(impl #row { #(#functions)* })
    }

    /// `Clone`, `Debug` and `PartialEq`, each if all columns have it. With `for<'a>`, a bound that is
    /// false is no error.
    fn usual_traits(&self) -> TokenStream {
        let row = &self.view.row;
        let title = row.unraw().to_string();
        let names: Vec<_> = self.table.columns.0.iter().map(|column| &column.name).collect();
        let types: Vec<_> = self.table.columns.0.iter().map(|column| &column.ty).collect();
        let labels = names.iter().map(|name| name.unraw().to_string());
        let header = |name: TokenStream| quote!(#[automatically_derived] impl #name for #row where #(for<'a> #types: #name),*);
        let clone = header(quote!(::core::clone::Clone));
        let debug = header(quote!(::core::fmt::Debug));
        let partial_eq = header(quote!(::core::cmp::PartialEq));
        quote! {
            #clone {
                fn clone(&self) -> Self {
                    Self { #(#names: ::core::clone::Clone::clone(&self.#names)),* }
                }
            }
            #debug {
                fn fmt(&self, f: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                    f.debug_struct(#title) #(.field(#labels, &self.#names))* .finish()
                }
            }
            #partial_eq {
                fn eq(&self, other: &Self) -> ::core::primitive::bool {
                    #(self.#names == other.#names)&&*
                }
            }
        }
    }
}

/// Makes the compiler report an error of this type at the name.
fn located_at(name: &Ident, ty: &TokenStream) -> TokenStream {
    let moved = |mut token: TokenTree| {
        token.set_span(token.span().located_at(name.span()));
        token
    };
    ty.clone().into_iter().map(moved).collect()
}
