//! `#[species]`, which makes the methods of an `impl` the messages of a bird.
//!
//! - `options`: reads the options of `#[species]` and `#[message]`.
//! - `hooks`: moves hooks into `impl Actor` and `impl Bird`.
//! - `method`: reads and checks a method.
//! - `message`: writes a method's message type. `handler`: its `Hears` and `Handler`.
//! - `schedule`: reads and writes a method's `#[schedule]`.
//! - `calls`: writes the traits that give `BirdRef` the methods.

mod calls;
mod handler;
mod hooks;
mod message;
mod method;
mod options;
mod schedule;

use std::collections::BTreeSet;

use proc_macro2::{Span, TokenStream};
use quote::{quote, quote_spanned};
use syn::{Error, Ident, ImplItem, Item, ItemImpl, Result, Type};

use crate::mistakes::{Mistakes, refuse};
use crate::species::hooks::Hooks;
use crate::species::method::Method;
use crate::species::options::{ListedHandler, SpeciesOptions};
use crate::syntax::{at, last_segment};

struct Species {
    ty: Type,
    /// The type's name, with which the names of all generated items begin.
    ident: Ident,
    options: SpeciesOptions,
}

pub(crate) fn expand(options: TokenStream, item: TokenStream) -> Result<TokenStream> {
    let (mut block, ident) = read_block(item)?;
    let mut mistakes = Mistakes::default();
    let options = SpeciesOptions::read(options, &mut mistakes);
    let species = Species { ty: (*block.self_ty).clone(), ident, options };
    block.items.extend(species.options.jobs.iter().enumerate().map(ignore_result));
    let hooks = Hooks::take(&mut block.items, &mut mistakes).implement(&species);
    let read = |item: &mut ImplItem| match item {
        ImplItem::Fn(function) => mistakes.note(Method::read(function, &species)).flatten(),
        _ => None,
    };
    let mut methods: Vec<_> = block.items.iter_mut().filter_map(read).collect();
    species.remove_duplicates(&mut methods, &mut mistakes);

    let messages = methods.iter().map(|method| message::define(method, &species));
    let handlers = methods.iter().map(|method| handler::implement(method, &species));
    let (declaration, calls) = (species.declare(&methods), calls::define(&methods, &species));
    let on_demand = schedule::start_on_demand(&methods, &species);
    Ok(quote!(#mistakes #block #hooks #(#messages)* #(#handlers)* #on_demand #declaration #calls))
}

/// The method for a job in `jobs(…)`.
fn ignore_result((number, job): (usize, &Type)) -> ImplItem {
    let name = quote::format_ident!("__flock_ignore_result_{number}", span = at(job));
    syn::parse_quote_spanned!(at(job)=> fn #name(&self, _: ::flock_actix::jobs::Done<#job>) {})
}

fn read_block(item: TokenStream) -> Result<(ItemImpl, Ident)> {
    let Item::Impl(block @ ItemImpl { trait_: None, .. }) = syn::parse2(item)? else {
        let text = "put `#[species]` on the `impl` block with the bird's own methods";
        return Err(Error::new(Span::call_site(), text));
    };
    if !block.generics.params.is_empty() {
        let text = "a species can't be generic, because its name stands for one type; \
                    write a struct for each species";
        return refuse(block.generics, text);
    }
    match last_segment(&block.self_ty).map(|segment| segment.ident.clone()) {
        Some(ident) => Ok((block, ident)),
        None => refuse(block.self_ty, "a bird is a struct; write its name here"),
    }
}

impl Species {
    /// Reports and removes each method whose wire name or message type is taken.
    fn remove_duplicates(&self, methods: &mut Vec<Method>, mistakes: &mut Mistakes) {
        let listed = self.options.handlers.iter();
        let mut names: BTreeSet<_> = listed
            .clone()
            .flat_map(|handler| [&handler.name].into_iter().chain(&handler.aliases))
            .map(|name| name.value())
            .collect();
        let mut types: BTreeSet<_> = listed.map(|handler| handler.message.to_string()).collect();
        let mut check = |method: &Method| {
            if !types.insert(method.message.to_string()) {
                let text = "this message already has a method or handler; \
                            merge the two, or give each a type of its own";
                return refuse(&method.message, text);
            }
            let mut own = [&method.name].into_iter().chain(&method.options.aliases);
            let Some(name) = own.find(|name| !names.insert(name.value())) else { return Ok(()) };
            let remedy = "set another with `#[message(name = \"…\")]`";
            refuse(name, format!("two messages have the wire name {:?}; {remedy}", name.value()))
        };
        // Methods under `#[cfg]` may exclude each other. `bird!` checks those that remain.
        methods.retain(|method| !method.cfgs.is_empty() || mistakes.note(check(method)).is_some());
    }

    /// Writes what `bird!` writes, and `ById`.
    fn declare(&self, methods: &[Method]) -> TokenStream {
        let Self { ty: bird, options, .. } = self;
        let SpeciesOptions { name, flags, handlers, .. } = options;
        let durable = options.is_durable().then(|| quote!(durable));
        let entries = methods.iter().map(handler::entries);
        let listed = handlers.iter().map(
            |ListedHandler { message, name, aliases }| quote!(#message as #name #(alias #aliases)*),
        );
        let by_id = options.id.as_ref().map(|id| {
            let prefix =
                options.prefix.as_ref().map_or(format!("{name}-"), |prefix| prefix.value());
            quote_spanned! {at(id)=>
                const _: fn(::flock_actix::__private::CheckId<#id>) = |_| ();
                impl ::flock_actix::birds::ById for #bird {
                    const PREFIX: &'static str = #prefix;
                }
            }
        });
        let names = match &options.former_names[..] {
            [] => quote!(#name),
            [first, others @ ..] => quote!(#first, now #name #(also #others)*),
        };
        quote! {
            #by_id
            ::flock_actix::bird!(
                @bird #bird, #names, [#durable #(#flags)*], { #(#listed),* } #(#entries)*
            );
        }
    }
}
