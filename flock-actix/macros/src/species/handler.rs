//! Writes the code that dispatches a message to its method.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::ext::IdentExt as _;

use crate::species::method::{Argument, Kind, Method};
use crate::species::{Species, schedule};
use crate::syntax::at;

/// Implements `Hears` and `Handler`.
pub(super) fn implement(method: &Method, species: &Species) -> TokenStream {
    let (Method { cfgs, message, name, output, .. }, bird) = (method, &species.ty);
    let (span, body) = (at(&method.ident), body(method, species));
    let private = quote_spanned!(span=> ::flock_actix::__private);
    let check = (method.kind == Kind::Notice).then(|| {
        let is_durable = species.options.is_durable();
        quote_spanned! {span=>
            const _: #private::CheckNotice<#message, #output> = #private::CheckNotice::new(#is_durable);
        }
    });
    let job = (method.kind == Kind::Notice).then(|| {
        quote_spanned! {span=>
            const JOB: ::core::option::Option<#private::JobType> = {
                #[allow(unused_imports)]
                use #private::Otherwise as _;
                #private::Probe::<#message>::JOB
            };
            const PROGRESS_OF: ::core::option::Option<::core::any::TypeId> = {
                #[allow(unused_imports)]
                use #private::Otherwise as _;
                #private::Probe::<#message>::PROGRESS_OF
            };
        }
    });
    let inbox = method.options.inbox.as_ref().map(|_| {
        let name = method.ident.unraw().to_string();
        quote!(const INBOX: ::core::option::Option<&'static str> = ::core::option::Option::Some(#name);)
    });
    let takes_context = method.context.is_some();
    let only_reads = method.only_reads;
    let not_compared = method.not_compared();
    quote_spanned! {span=>
        #(#cfgs)*
        const _: () = {
            #check

            #[inline]
            fn __call(
                __bird: &mut #bird,
                __message: #message,
                __ctx: &mut #private::actix::Context<#bird>,
            ) -> #private::Returned<<#message as #private::actix::Message>::Result> {
                #body
            }

            impl ::flock_actix::birds::Hears<#message> for #bird {
                const NAME: &'static str = #name;
                const ID: #private::MessageId = #private::MessageId::of(#name);
                const METHOD: ::core::option::Option<#private::Method<Self, #message>> =
                    ::core::option::Option::Some(__call);
                const TAKES_CONTEXT: ::core::primitive::bool = #takes_context;
                const ONLY_READS: ::core::primitive::bool = #only_reads;
                const NOT_COMPARED: &'static [&'static str] = &[#(#not_compared),*];
                #job
                #inbox
            }

            impl #private::actix::Handler<#message> for #bird {
                type Result = #private::actix::MessageResult<#message>;

                #[inline]
                fn handle(&mut self, __message: #message, __ctx: &mut Self::Context) -> Self::Result {
                    #private::handle_with(__call, self, __message, __ctx)
                }
            }
        };
    }
}

/// Calls the method, and makes a `Returned` of its output.
fn body(method: &Method, species: &Species) -> TokenStream {
    let (Method { ident, message, output, kind, .. }, bird) = (method, &species.ty);
    let (span, is_durable) = (at(output), species.options.is_durable());
    let private = quote_spanned!(span=> ::flock_actix::__private);
    let pass = |Argument { name, .. }: &Argument| match kind {
        Kind::Generated => quote_spanned!(span=> __message.#name),
        Kind::Existing | Kind::Notice => quote_spanned!(span=> __message),
    };
    let mut arguments: Vec<_> = method.arguments.iter().map(pass).collect();
    if let Some(at) = method.context {
        arguments.insert(at, quote_spanned!(span=> __ctx));
    }
    let answer = match kind {
        Kind::Generated => quote_spanned!(span=> __output),
        Kind::Existing => quote_spanned! {span=>
            <#output as #private::Answers<<#message as #private::actix::Message>::Result>>
                ::answer(__output)
        },
        Kind::Notice => {
            quote_spanned!(span=> <#message as #private::Notice>::answer(__error.as_deref()))
        }
    };
    // Without a store, nothing is undone, and only a reminder needs the text.
    let error = if is_durable || *kind == Kind::Notice {
        quote_spanned! {span=> {
            use #private::{ByDebug as _, ByDisplay as _, ByName as _, NoError as _};
            (&&&&#private::Output(&__output)).flock_error_text()
        }}
    } else {
        quote!(::core::option::Option::None)
    };
    quote_spanned! {span=>
        let __output = <#bird>::#ident(__bird, #(#arguments),*);
        let __error = #error;
        #private::Returned { answer: #answer, error: __error }
    }
}

/// The method's entries in the species' list of handlers: one for its name, then one for each alias.
pub(super) fn entries(method: &Method) -> TokenStream {
    let Method { ident, cfgs, message, options, .. } = method;
    let entry = quote_spanned! {at(ident)=>
        #(#cfgs)* ::flock_actix::__private::MessageHandler::new::<#message>()
    };
    let aliases = &options.aliases;
    let schedule = schedule::declare(method);
    quote!(#entry #schedule, #(#entry.named(#aliases),)*)
}
