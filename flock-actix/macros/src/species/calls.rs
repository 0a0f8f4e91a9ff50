//! Writes the traits that give a `BirdRef` the methods of its species.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::Visibility;

use crate::species::Species;
use crate::species::method::{Argument, Kind, Method};
use crate::syntax::at;

/// A trait's methods are all as visible as the trait, so the private ones get a trait of their own.
pub(super) fn define(methods: &[Method], species: &Species) -> TokenStream {
    let called = methods.iter().filter(|method| method.kind != Kind::Notice);
    let (private, public): (Vec<_>, Vec<_>) =
        called.partition(|method| visibility_rank(&method.vis) == 0);
    let traits = [("Calls", public), ("PrivateCalls", private)];
    traits.iter().filter_map(|(suffix, methods)| define_trait(suffix, methods, species)).collect()
}

fn visibility_rank(vis: &Visibility) -> u8 {
    match vis {
        Visibility::Public(_) => 3,
        Visibility::Restricted(restricted) if restricted.path.is_ident("crate") => 2,
        Visibility::Restricted(_) => 1,
        Visibility::Inherited => 0,
    }
}

fn define_trait(suffix: &str, methods: &[&Method], species: &Species) -> Option<TokenStream> {
    let Species { ty: bird, ident, .. } = species;
    let vis = methods.iter().map(|method| &method.vis).max_by_key(|vis| visibility_rank(vis))?;
    let name = format_ident!("{ident}{suffix}", span = at(ident));
    let summary = format!("Calls the methods of `{ident}` through a `BirdRef`.");
    let (declarations, definitions): (Vec<_>, Vec<_>) =
        methods.iter().map(|method| declare_and_define(method, species)).unzip();
    Some(quote! {
        #[doc = #summary]
        #[allow(dead_code, private_interfaces, unreachable_pub, clippy::too_many_arguments)]
        #vis trait #name { #(#declarations)* }

        #[allow(private_interfaces)]
        impl #name for ::flock_actix::BirdRef<#bird> { #(#definitions)* }
    })
}

fn declare_and_define(method: &Method, species: &Species) -> (TokenStream, TokenStream) {
    let (Method { ident, docs, cfgs, message, arguments, .. }, bird) = (method, &species.ty);
    let parameters = arguments.iter().map(|Argument { name, ty, .. }| quote!(#name: #ty));
    let (span, names) = (at(ident), arguments.iter().map(|argument| &argument.name));
    let value = match method.kind {
        Kind::Generated => quote_spanned!(span=> #message { #(#names),* }),
        Kind::Existing | Kind::Notice => quote!(#(#names)*),
    };
    let signature = quote_spanned! {span=>
        #(#cfgs)*
        fn #ident(&self, #(#parameters),*) -> ::flock_actix::calls::Outgoing<#bird, #message>
    };
    (
        quote!(#(#docs)* #signature;),
        quote_spanned!(span=> #[inline] #signature { self.send(#value) }),
    )
}
