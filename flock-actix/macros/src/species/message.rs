//! Writes the message type of a method.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};

use crate::species::Species;
use crate::species::method::{Argument, Kind, Method};
use crate::syntax::at;

pub(super) fn define(method: &Method, species: &Species) -> Option<TokenStream> {
    let Method { kind: Kind::Generated, ident, vis, cfgs, message, output, .. } = method else {
        return None;
    };
    let summary = format!("The message of the method `{}::{ident}`.", species.ident);
    let fields = method.arguments.iter().map(|Argument { name, ty, serde }| {
        let summary = format!("The argument `{name}`.");
        quote!(#[doc = #summary] #(#serde)* #vis #name: #ty)
    });
    let (docs, derives, check) = (&method.docs, &method.options.derives, check_argument(method));
    let transparent = method.options.transparent.iter();
    let (encoding, is_answer) = (encoding(method), check_answer(output));
    Some(quote_spanned! {at(ident)=>
        #(#cfgs)*
        #[doc = #summary]
        #[doc = ""]
        #(#docs)*
        #[derive(
            ::flock_actix::__private::serde::Serialize,
            ::flock_actix::__private::serde::Deserialize,
            #(#derives),*
        )]
        #[serde(crate = "::flock_actix::__private::serde", remote = "Self" #(, #transparent)*)]
        #[allow(missing_debug_implementations, private_interfaces, unreachable_pub)]
        #vis struct #message { #(#fields),* }

        #(#cfgs)*
        const _: () = {
            const __IS_ANSWER: bool = #is_answer;
            // `type Result = …` would be error E0446 for a `pub fn` that returns a private type.
            impl<__Answer: 'static> ::flock_actix::__private::actix::Message for #message
            where
                #output: ::flock_actix::__private::Is<__IS_ANSWER, Type = __Answer>,
            {
                type Result = __Answer;
            }
            #encoding
            #check
        };
    })
}

/// Implements serde's traits with the functions that `remote = "Self"` has derived. A message without
/// arguments has the bytes of a unit struct, and can still gain arguments with defaults.
fn encoding(method: &Method) -> TokenStream {
    let Method { message, name, .. } = method;
    let serde = quote!(::flock_actix::__private::serde);
    let write = match method.arguments[..] {
        // The derived function is named, so that it isn't reported as dead code.
        [] => quote!(let _ = Self::serialize::<S>; to.serialize_unit_struct(#name)),
        _ => quote!(Self::serialize(self, to)),
    };
    let from = match method.options.transparent {
        Some(_) => quote!(from),
        None => quote!(::flock_actix::__private::UnitAsEmpty(from)),
    };
    quote! {
        impl #serde::Serialize for #message {
            #[inline]
            fn serialize<S>(&self, to: S) -> ::core::result::Result<S::Ok, S::Error>
            where
                S: #serde::Serializer,
            {
                #write
            }
        }
        impl<'de> #serde::Deserialize<'de> for #message {
            #[inline]
            fn deserialize<D>(from: D) -> ::core::result::Result<Self, D::Error>
            where
                D: #serde::Deserializer<'de>,
            {
                Self::deserialize(#from)
            }
        }
    }
}

fn check_answer(output: &TokenStream) -> TokenStream {
    quote_spanned! {at(output)=> {
        use ::flock_actix::__private::Otherwise as _;
        ::core::assert!(
            <::flock_actix::__private::Probe<#output>>::IS_ANSWER,
            "this can't be sent to the caller; derive `Serialize` and `Deserialize` for each type in \
             it, which must also be `Send`. For Flock's errors and `anyhow::Error`, return `MethodError`"
        );
        true
    }}
}

/// Refuses a method whose only argument is already a message, unless the user has asked for a new type around it.
/// Wrapping it would change its encoding, or keep the method from receiving a reminder.
fn check_argument(method: &Method) -> Option<TokenStream> {
    let ([Argument { ty, .. }], None) = (&method.arguments[..], &method.options.ty) else {
        return None;
    };
    Some(quote_spanned! {at(ty)=>
        use ::flock_actix::__private::Otherwise as _;
        ::core::assert!(
            !<::flock_actix::__private::Probe<#ty>>::IS_MESSAGE,
            "this type is a message itself; put `#[message]` in front of the argument. To wrap it \
             in a new message, write `#[message(type = Name)]` above the method"
        );
    })
}
