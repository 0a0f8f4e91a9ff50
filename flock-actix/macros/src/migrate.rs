//! `#[derive(Migrate)]`: the actor is its own snapshot, without the fields that are filled anew.

use proc_macro2::{Span, TokenStream};
use quote::{quote, quote_spanned};
use syn::punctuated::Punctuated;
use syn::{
    Attribute, Data, DeriveInput, Field, Fields, Ident, Member, Meta, MetaNameValue, Result, Token,
};

use crate::mistakes::{Mistakes, refuse, set_once};
use crate::syntax::{at, named, without_self};

const OPTIONS: &str = "write `#[migrate(data)]`, `#[migrate(flock)]` or `#[migrate(default)]`";

/// serde's options for a whole type that need that very type, and so can't go to its snapshot.
const OF_THE_ACTOR: [&str; 6] = ["default", "from", "try_from", "into", "remote", "crate"];

/// serde's options with which a snapshot may lack a part of the actor.
const LEAVES_OUT: [&str; 6] =
    ["skip", "skip_serializing", "skip_deserializing", "into", "from", "try_from"];

/// Where a field gets its value after a move, if it isn't in the snapshot.
enum Refill {
    Data,
    Flock,
    Default,
    /// Unknown, because of a mistake that is reported.
    Mistaken,
}

/// The parts of the `impl` that depend on the snapshot's type.
struct Snapshot {
    /// The items that the `impl` needs beside it.
    items: TokenStream,
    ty: TokenStream,
    /// Makes a snapshot of `self`.
    take: TokenStream,
    /// Something that is encoded as that snapshot.
    peek: TokenStream,
    /// Makes the actor from `snapshot` and `bird`.
    restore: TokenStream,
}

pub(crate) fn expand(item: TokenStream) -> Result<TokenStream> {
    let input: DeriveInput = syn::parse2(item)?;
    let is_marked = |field: &Field| !named(&field.attrs, "migrate").is_empty();
    let Snapshot { items, ty, take, peek, restore } = match &input.data {
        Data::Struct(data) if data.fields.iter().any(is_marked) => {
            Snapshot::of_fields(&input, &data.fields)?
        }
        Data::Enum(data)
            if let Some(field) = data
                .variants
                .iter()
                .flat_map(|variant| &variant.fields)
                .find(|it| is_marked(it)) =>
        {
            return refuse(field, "only a struct can refill a field; put the enum into one");
        }
        _ => Snapshot::whole(),
    };
    let (actor, standby) = (&input.ident, standby(&input.attrs)?);
    let carries_all = carries_all(&input);
    let (parameters, arguments, bounds) = input.generics.split_for_impl();
    Ok(quote_spanned! {Span::mixed_site()=>
        const _: () = {
            #items

            #[automatically_derived]
            impl #parameters ::flock_actix::in_memory::Migrate for #actor #arguments #bounds {
                type Snapshot = #ty;

                #standby

                const CARRIES_ALL: bool = #carries_all;

                fn snapshot(&mut self) -> #ty {
                    #take
                }

                fn peek_snapshot(
                    &self,
                ) -> ::core::option::Option<impl ::flock_actix::__private::serde::Serialize> {
                    ::core::option::Option::Some(#peek)
                }

                fn restore(
                    _: Self::Args,
                    snapshot: ::core::result::Result<#ty, ::flock_actix::in_memory::SnapshotError>,
                    _bird: &::flock_actix::birds::Hatching,
                ) -> ::flock_actix::__private::anyhow::Result<Self> {
                    let _snapshot = snapshot?;
                    ::core::result::Result::Ok(#restore)
                }
            }
        };
    })
}

impl Snapshot {
    fn whole() -> Self {
        let span = Span::mixed_site();
        Self {
            items: TokenStream::new(),
            ty: quote!(Self),
            take: quote_spanned!(span=> <Self as ::core::clone::Clone>::clone(self)),
            peek: quote_spanned!(span=> self),
            restore: quote_spanned!(span=> _snapshot),
        }
    }

    /// A struct like the actor, in which serde skips the refilled fields. So it is encoded as the actor would be
    /// with `#[serde(skip)]` on these.
    fn of_fields(input: &DeriveInput, fields: &Fields) -> Result<Self> {
        let DeriveInput { ident: actor, generics, attrs, .. } = input;
        if !generics.params.is_empty() {
            return refuse(
                generics,
                "a generic actor can't refill a field; implement `Migrate` by hand",
            );
        }
        let mut mistakes = Mistakes::default();
        let options = mistakes.note(serde_options(actor, attrs));
        let (mut declared, mut taken, mut restored) = (Vec::new(), Vec::new(), Vec::new());
        for (field, member) in fields.iter().zip(fields.members()) {
            let refill = mistakes.note(Refill::read(field)).unwrap_or(Some(Refill::Mistaken));
            let (ty, span) = (without_self(&field.ty, actor), at(&field.ty));
            let label = matches!(member, Member::Named(_)).then(|| quote!(#member:));
            if let Some(refill) = refill {
                let value = refill.value(&ty, span);
                declared.push(quote!(#[serde(skip)] #[allow(dead_code)] #label ()));
                taken.push(quote!(#member: ()));
                restored.push(quote!(#member: #value));
            } else {
                let options = named(&field.attrs, "serde");
                declared.push(quote!(#(#options)* #label #ty));
                taken.push(
                    quote_spanned!(span=> #member: <#ty as ::core::clone::Clone>::clone(&self.#member)),
                );
                restored.push(quote_spanned!(span=> #member: _snapshot.#member));
            }
        }
        let body = match fields {
            Fields::Named(_) => quote!({ #(#declared),* }),
            Fields::Unnamed(_) | Fields::Unit => quote!((#(#declared),*);),
        };
        let serde = quote!(::flock_actix::__private::serde);
        let take = quote!(__Snapshot { #(#taken),* });
        Ok(Self {
            items: quote! {
                #mistakes
                #[doc(hidden)]
                #[derive(#serde::Serialize, #serde::Deserialize)]
                #[serde(crate = "::flock_actix::__private::serde", #options)]
                #[allow(missing_debug_implementations, unreachable_pub)]
                pub struct __Snapshot #body
            },
            ty: quote!(__Snapshot),
            peek: take.clone(),
            take,
            restore: quote!(Self { #(#restored),* }),
        })
    }
}

/// Whether the snapshot has every field, apart from those that the next nest provides.
fn carries_all(input: &DeriveInput) -> bool {
    let leaves_out = |attributes: &[Attribute]| {
        let options = named(attributes, "serde").into_iter().flat_map(|attribute| {
            attribute.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated)
        });
        options.flatten().any(|option| LEAVES_OUT.iter().any(|word| option.path().is_ident(word)))
    };
    let is_carried = |field: &Field| match Refill::read(field) {
        Ok(Some(Refill::Data | Refill::Flock)) => true,
        Ok(None) => !leaves_out(&field.attrs),
        _ => false,
    };
    !leaves_out(&input.attrs)
        && match &input.data {
            Data::Struct(data) => data.fields.iter().all(is_carried),
            Data::Enum(data) => data.variants.iter().all(|variant| {
                !leaves_out(&variant.attrs) && variant.fields.iter().all(is_carried)
            }),
            Data::Union(_) => false,
        }
}

/// The constant that `#[migrate(standby = …)]` on the type sets.
fn standby(attributes: &[Attribute]) -> Result<Option<TokenStream>> {
    let mut standby = None;
    for attribute in named(attributes, "migrate") {
        let option = attribute
            .parse_args::<MetaNameValue>()
            .ok()
            .filter(|option| option.path.is_ident("standby"));
        let Some(MetaNameValue { path, value, .. }) = option else {
            return refuse(attribute, "on a type, write `#[migrate(standby = …)]`");
        };
        set_once(&mut standby, value, path.require_ident()?.clone())?;
    }
    Ok(standby.map(|value| quote!(const STANDBY: ::flock_actix::in_memory::Standby = #value;)))
}

/// The actor's options for serde, and its name.
fn serde_options(actor: &Ident, attributes: &[Attribute]) -> Result<TokenStream> {
    let mut options = Vec::new();
    for attribute in named(attributes, "serde") {
        options.extend(attribute.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated)?);
    }
    let find = |words: &[&str]| {
        options.iter().find(|option| words.iter().any(|word| option.path().is_ident(word)))
    };
    if let Some(option) = find(&OF_THE_ACTOR) {
        return refuse(
            option,
            "an actor that refills a field isn't its own snapshot, so this option can't apply; give each field its \
             own option, or implement `Migrate` by hand",
        );
    }
    let name = actor.to_string();
    let rename = find(&["rename"]).is_none().then(|| quote!(rename = #name));
    Ok(quote!(#(#options,)* #rename))
}

impl Refill {
    fn read(field: &Field) -> Result<Option<Self>> {
        let mut refill = None;
        for attribute in named(&field.attrs, "migrate") {
            let word: Ident = attribute.parse_args().or_else(|_| refuse(&attribute, OPTIONS))?;
            let found = match word.to_string().as_str() {
                "data" => Self::Data,
                "flock" => Self::Flock,
                "default" => Self::Default,
                _ => return refuse(word, format!("unknown option; {OPTIONS}")),
            };
            set_once(&mut refill, found, word)?;
        }
        Ok(refill)
    }

    fn value(&self, ty: &TokenStream, span: Span) -> TokenStream {
        match self {
            Self::Data => {
                quote_spanned!(span=> <#ty as ::core::clone::Clone>::clone(_bird.data::<#ty>()?))
            }
            Self::Flock => {
                quote_spanned!(span=> <#ty as ::flock_actix::__private::FromFlock>::from_flock(_bird)?)
            }
            Self::Default => quote_spanned!(span=> <#ty as ::core::default::Default>::default()),
            Self::Mistaken => quote!(::core::option::Option::None.unwrap()),
        }
    }
}
