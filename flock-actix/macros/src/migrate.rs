//! `#[derive(Migrate)]`: the whole actor is its snapshot.

use proc_macro2::TokenStream;
use quote::quote;
use syn::DeriveInput;

pub(crate) fn expand(item: TokenStream) -> syn::Result<TokenStream> {
    let DeriveInput { ident, generics, .. } = syn::parse2(item)?;
    let (parameters, arguments, bounds) = generics.split_for_impl();
    Ok(quote! {
        #[automatically_derived]
        impl #parameters ::flock_actix::in_memory::Migrate for #ident #arguments #bounds {
            type Snapshot = Self;

            fn snapshot(&mut self) -> Self {
                <Self as ::core::clone::Clone>::clone(self)
            }

            fn restore(
                _: Self::Args,
                snapshot: ::core::result::Result<Self, ::flock_actix::in_memory::SnapshotError>,
                _: &::flock_actix::birds::Hatching,
            ) -> ::flock_actix::__private::anyhow::Result<Self> {
                snapshot.map_err(::core::convert::Into::into)
            }
        }
    })
}
