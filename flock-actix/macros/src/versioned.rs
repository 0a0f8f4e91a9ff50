//! `#[versioned]`, which registers an `impl Versioned`.

use proc_macro2::{Span, TokenStream};
use quote::quote;
use syn::{Error, ImplItem, ItemImpl, Result};

use crate::mistakes::Mistakes;
use crate::views::canonical_text;

pub(crate) fn expand(options: TokenStream, item: TokenStream) -> Result<TokenStream> {
    let block = syn::parse2::<ItemImpl>(item).ok().filter(|block| block.trait_.is_some());
    let misplaced = "put `#[versioned]` on the `impl Versioned for …` of the state's type";
    let block = block.ok_or_else(|| Error::new(Span::call_site(), misplaced))?;
    let (state, mut mistakes) = (&block.self_ty, Mistakes::default());
    if !options.is_empty() {
        mistakes.add(options, "`#[versioned]` has no options; set `const VERSION` in the `impl`");
    }
    let (generics, _, bounds) = block.generics.split_for_impl();
    // Views depend on this hash, and adding or removing `downgrade` must not change their ids.
    let is_downgrade = |item: &&ImplItem| matches!(item, ImplItem::Fn(function) if function.sig.ident == "downgrade");
    let (downgrade, items): (Vec<_>, Vec<_>) = block.items.iter().partition(is_downgrade);
    let (constructor, first_version) = match downgrade[..] {
        [] => (quote!(of), None),
        _ => (
            quote!(with_downgrade),
            Some(quote! {
                const _: () = ::core::assert!(
                    <#state as ::flock_actix::state::Versioned>::VERSION != 1,
                    "version 1 has no previous version; raise `VERSION`, or remove `downgrade`"
                );
            }),
        ),
    };
    let code = canonical_text(&quote!(#(#items)*));
    let code = quote!(::flock_actix::__private::views::shape(#code, &[]));
    let registration = block.generics.params.is_empty().then(|| {
        quote! {
            const _: () = ::core::assert!(
                <#state as ::flock_actix::state::Versioned>::VERSION > 0,
                "versions begin at 1, which a state also has without `Versioned`; raise `VERSION`"
            );
            #first_version
            ::flock_actix::__private::inventory::submit! {
                ::flock_actix::__private::StateType::#constructor::<#state>(#code)
            }
            ::flock_actix::__private::inventory::submit! {
                ::flock_actix::__private::TypeVersion::of::<#state>(
                    <#state as ::flock_actix::state::Versioned>::VERSION,
                )
            }
        }
    });
    if registration.is_none() {
        let text = "a version belongs to one stored type; write an `impl` for each concrete type";
        mistakes.add(&block.generics, text);
    }
    Ok(quote! {
        #mistakes
        #[allow(refining_impl_trait)]
        #block
        impl #generics ::flock_actix::__private::Registered for #state #bounds {}
        #registration
    })
}
