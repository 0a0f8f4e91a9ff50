//! `#[versioned]`, which registers an `impl Versioned`.

use proc_macro2::{Span, TokenStream};
use quote::quote;
use syn::{Error, ItemImpl, Result};

use crate::mistakes::Mistakes;
use crate::views::spelled;

pub(crate) fn expand(options: TokenStream, item: TokenStream) -> Result<TokenStream> {
    let block = syn::parse2::<ItemImpl>(item).ok().filter(|it| it.trait_.is_some());
    let misplaced = "put `#[versioned]` on the `impl Versioned for …` of the state's type";
    let block = block.ok_or_else(|| Error::new(Span::call_site(), misplaced))?;
    let (state, mut mistakes) = (&block.self_ty, Mistakes::default());
    if !options.is_empty() {
        mistakes.add(options, "`#[versioned]` has no options; set `const VERSION` in the `impl`");
    }
    let (generics, _, bounds) = block.generics.split_for_impl();
    let items = &block.items;
    let code = spelled(&quote!(#(#items)*));
    let code = quote!(::flock_actix::__private::views::shape(#code, &[]));
    let registration = block.generics.params.is_empty().then(|| {
        quote! {
            const _: () = ::core::assert!(
                <#state as ::flock_actix::Versioned>::VERSION > 0,
                "versions begin at 1, which a state also has without `Versioned`; raise `VERSION`"
            );
            ::flock_actix::__private::inventory::submit! {
                ::flock_actix::__private::StateType::of::<#state>(#code)
            }
            ::flock_actix::__private::inventory::submit! {
                ::flock_actix::__private::TypeVersion::of::<#state>(
                    <#state as ::flock_actix::Versioned>::VERSION,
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
        #block
        impl #generics ::flock_actix::__private::Registered for #state #bounds {}
        #registration
    })
}
