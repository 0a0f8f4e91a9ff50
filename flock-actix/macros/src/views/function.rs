//! `#[view]`, which implements `View` for the rows that a function returns.

use proc_macro2::{Span, TokenStream};
use quote::{quote, quote_spanned};
use syn::parse::{Parse, ParseStream, Parser};
use syn::{
    Error, FnArg, GenericArgument, ItemFn, LitInt, LitStr, PathArguments, PathSegment, Result,
    ReturnType, Signature, Token, Type, TypeParamBound,
};

use crate::mistakes::{refuse, set_once};
use crate::syntax::{at, last_segment};
use crate::views::canonical_text;
use crate::views::index::Indexes;

pub(super) const MAX_NAME_BYTES: usize = 40;

const USAGE: &str = "write `#[view(\"name\", of = Species)]` on a function outside any `impl`";
const SIGNATURE: &str = "a view is `fn(id: Id, state: &State) -> Rows`, or `fn(id: Id, key: &K, value: &V) -> Rows` for a map";
const OF_LOG: &str =
    "a view of a log is `fn(id: Id, position: u64, item: &T) -> Rows`, and has no `map`";
const ROWS: &str = "return a row, an `Option` or a `Vec` of rows, or `impl Iterator<Item = Row>`";

struct Options {
    name: LitStr,
    species: Type,
    map: Option<LitStr>,
    log: Option<LitStr>,
    version: u64,
    continues: Vec<TokenStream>,
    extends: Vec<TokenStream>,
    indexes: Indexes,
}

pub(crate) fn expand(options: TokenStream, item: TokenStream) -> Result<TokenStream> {
    let function: ItemFn = syn::parse2(item).map_err(|_| Error::new(Span::call_site(), USAGE))?;
    let Options { name, species, map, log, version, continues, extends, indexes } =
        syn::parse2(options)?;
    let ItemFn { sig: signature @ Signature { ident, inputs, .. }, block, .. } = &function;
    let private = quote!(::flock_actix::__private::views);
    let (id, stored) = match &log {
        Some(_) if map.is_some() => return refuse(map, OF_LOG),
        Some(_) => parameters_for_log(signature)?,
        None => parameters(signature)?,
    };
    let (row, is_single) = row_of(signature)?;

    let (borrow, id) = referent(id).map_or((None, id), |id| (Some(quote!(&)), id));
    let id = if last_segment(id).is_some_and(|segment| segment.ident == "BirdName") {
        quote_spanned!(at(id)=> #borrow name.clone())
    } else {
        quote_spanned!(at(id)=> #borrow #private::id_of::<#species>(name)?)
    };
    let span = at(ident);
    let code = canonical_text(&quote!(#map #log (#inputs) #block));
    let code = quote!(const { #private::shape(#code, &[#version]) });
    let (constructor, options, call) = match (&stored[..], map) {
        ([item], _) if log.is_some() => (
            quote!(of_items::<#species, #item, Self>),
            quote!(#code, #log),
            quote_spanned!(span=> #ident(#id, *_key, value)),
        ),
        ([state], None) => (
            quote!(of_state::<#species, #state, Self>),
            code,
            quote_spanned!(span=> #ident(#id, value)),
        ),
        ([_], Some(map)) => return refuse(map, SIGNATURE),
        (_, map) => {
            let map = map.map_or(quote!(None), |name| quote!(Some(#name)));
            let constructor = quote!(of_entries::<#species, #(#stored,)* Self>);
            (
                constructor,
                quote!(#code, ::core::option::Option::#map),
                quote_spanned!(span=> #ident(#id, _key, value)),
            )
        }
    };
    let rows = if is_single { quote!([#call]) } else { call };
    let indexes = indexes.expand(row);
    Ok(quote_spanned! {span=>
        #function
        impl ::flock_actix::views::View for #row {
            const NAME: &'static str = #name;

            fn definition() -> #private::Definition {
                #private::Definition::#constructor(#options, |name, _key, value| {
                    ::core::result::Result::Ok(#private::Rows::of(#rows))
                })
                .continuing(&[#(#continues),*])
                .extending(&[#(#extends),*])
                .indexed(#indexes)
            }
        }
    })
}

/// Returns the type of the id, and those of the state or of the key and the value.
fn parameters(signature: &Signature) -> Result<(&Type, Vec<TokenStream>)> {
    let types = signature.inputs.iter().map(|input| match input {
        FnArg::Typed(parameter) => Ok(&*parameter.ty),
        FnArg::Receiver(_) => refuse(input, USAGE),
    });
    match &types.collect::<Result<Vec<_>>>()?[..] {
        [id, stored @ ..] if matches!(stored.len(), 1 | 2) && signature.asyncness.is_none() => {
            let stored = stored
                .iter()
                .map(|ty| referent(ty).map(owned).map_or_else(|| refuse(ty, SIGNATURE), Ok));
            Ok((id, stored.collect::<Result<_>>()?))
        }
        _ => refuse(signature, SIGNATURE),
    }
}

/// Returns the types of the id and of the item.
fn parameters_for_log(signature: &Signature) -> Result<(&Type, Vec<TokenStream>)> {
    match &Vec::from_iter(&signature.inputs)[..] {
        [FnArg::Typed(id), FnArg::Typed(position), FnArg::Typed(item)]
            if referent(&position.ty).is_none() && signature.asyncness.is_none() =>
        {
            let ty = referent(&item.ty).map_or_else(|| refuse(&item.ty, OF_LOG), Ok)?;
            Ok((&id.ty, vec![owned(ty)]))
        }
        _ => refuse(signature, OF_LOG),
    }
}

fn referent(ty: &Type) -> Option<&Type> {
    match ty {
        Type::Reference(reference) if reference.mutability.is_none() => Some(&reference.elem),
        Type::Group(group) => referent(&group.elem),
        _ => None,
    }
}

/// Clippy asks for `&str` and `&[T]`, where the bird stores a `String` or a `Vec`.
fn owned(ty: &Type) -> TokenStream {
    match ty {
        Type::Slice(syn::TypeSlice { elem, .. }) => quote!(::std::vec::Vec<#elem>),
        _ if last_segment(ty).is_some_and(|segment| segment.ident == "str") => {
            quote!(::std::string::String)
        }
        _ => quote!(#ty),
    }
}

/// Returns the row's type, and whether the function returns exactly one.
fn row_of(signature: &Signature) -> Result<(&Type, bool)> {
    let ReturnType::Type(_, output) = &signature.output else { return refuse(signature, ROWS) };
    let row = match (&**output, last_segment(output)) {
        (_, Some(last)) if last.arguments.is_none() => return Ok((output, true)),
        (_, Some(last)) if last.ident == "Option" || last.ident == "Vec" => argument(last),
        (Type::ImplTrait(opaque), _) => opaque.bounds.iter().find_map(|bound| match bound {
            TypeParamBound::Trait(bound) => argument(bound.path.segments.last()?),
            _ => None,
        }),
        _ => None,
    };
    row.map_or_else(|| refuse(output, ROWS), |row| Ok((row, false)))
}

fn argument(segment: &PathSegment) -> Option<&Type> {
    let PathArguments::AngleBracketed(list) = &segment.arguments else { return None };
    match list.args.first()? {
        GenericArgument::Type(ty) | GenericArgument::AssocType(syn::AssocType { ty, .. }) => {
            Some(ty)
        }
        _ => None,
    }
}

pub(super) fn check_name(name: &LitStr) -> Result<()> {
    let text = name.value();
    let is_plain = |c| matches!(c, 'a'..='z' | '0'..='9' | '_');
    if (1..=MAX_NAME_BYTES).contains(&text.len()) && text.chars().all(is_plain) {
        return Ok(());
    }
    let remedy = format!("write 1 to {MAX_NAME_BYTES} small letters, digits and `_`");
    refuse(name, format!("SQL uses this name; {remedy}"))
}

pub(super) fn continuation(text: &LitStr) -> Result<TokenStream> {
    let read = |text: &str| {
        let is_widened = text.ends_with("-widened");
        let text = text.strip_suffix("-widened").unwrap_or(text);
        let (id, rest) =
            text.split_once('-').filter(|(id, rest)| (id.len(), rest.len()) == (16, 17))?;
        let (flock, code) = rest.split_once('-')?;
        let id = u64::from_str_radix(id, 16).ok()?;
        let flock = u32::from_str_radix(flock, 16).ok()?;
        let code = u32::from_str_radix(code, 16).ok()?;
        Some(quote!(::flock_actix::__private::views::Continuation {
            id: #id, flock: #flock, code: #code, is_widened: #is_widened
        }))
    };
    let remedy =
        "this text comes from `Builder::check`; remove it, run the check, and copy what it prints";
    read(&text.value()).map_or_else(|| refuse(text, remedy), Ok)
}

impl Parse for Options {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let usage = || Error::new(Span::call_site(), USAGE);
        let name: LitStr = input.parse().map_err(|_| usage())?;
        input.parse::<Token![,]>().map_err(|_| usage())?;
        let (mut species, mut map, mut version) = (None, None, None);
        let mut log = None;
        let mut continues = Vec::new();
        let mut extends = Vec::new();
        let mut indexes = Indexes::default();
        let read = syn::meta::parser(|option| {
            let word = option.path.require_ident()?;
            match word.to_string().as_str() {
                "of" => set_once(&mut species, option.value()?.parse()?, word),
                "map" => set_once(&mut map, option.value()?.parse()?, word),
                "log" => set_once(&mut log, option.value()?.parse()?, word),
                "index" => indexes.add(&option),
                "version" => {
                    set_once(&mut version, option.value()?.parse::<LitInt>()?.base10_parse()?, word)
                }
                "continues" => {
                    continuation(&option.value()?.parse()?).map(|tokens| continues.push(tokens))
                }
                "extends" => {
                    continuation(&option.value()?.parse()?).map(|tokens| extends.push(tokens))
                }
                _ => refuse(
                    word,
                    "unknown option; use `of = Species`, `map = \"…\"`, `log = \"…\"`, `index(field)`, `version = 2`, `continues = \"…\"` or `extends = \"…\"`",
                ),
            }
        });
        read.parse2(input.parse()?)?;
        check_name(&name)?;
        Ok(Self {
            name,
            species: species.ok_or_else(usage)?,
            map,
            log,
            version: version.unwrap_or(1),
            continues,
            extends,
            indexes,
        })
    }
}
