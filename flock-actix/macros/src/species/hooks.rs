//! Moves the items of `Actor` and `Bird` from the user's block into the impls of these traits.

use proc_macro2::TokenStream;
use quote::{ToTokens, quote, quote_spanned};
use syn::{FnArg, ImplItem, ReturnType, Signature, Visibility};

use crate::mistakes::Mistakes;
use crate::species::Species;
use crate::syntax::at;

/// The name of each hook, its number of parameters, and its signature.
const OF_ACTOR: [(&str, usize, &str); 3] = [
    ("started", 2, "fn started(&mut self, ctx: &mut Context<Self>)"),
    ("stopping", 2, "fn stopping(&mut self, ctx: &mut Context<Self>) -> Running"),
    ("stopped", 2, "fn stopped(&mut self, ctx: &mut Context<Self>)"),
];
const OF_BIRD: [(&str, usize, &str); 4] = [
    ("hatch", 2, "async fn hatch(args: …, bird: &Hatching) -> anyhow::Result<Self>"),
    ("will_end", 3, "fn will_end(&mut self, why: Ending, ctx: &mut Context<Self>)"),
    (
        "before_end",
        2,
        "fn before_end(&mut self, why: Ending) -> ResponseFuture<anyhow::Result<()>>",
    ),
    ("before_idle_end", 1, "fn before_idle_end(&mut self) -> ResponseFuture<anyhow::Result<()>>"),
];
const CONSTANTS: [&str; 5] = [
    "NEST_LABELS",
    "SHOWS_STATE",
    "DROPPED_FIELDS",
    "REFUSES_RENAMES",
    "DISCARDS_UNREADABLE_SNAPSHOTS",
];

#[derive(Default)]
pub(super) struct Hooks {
    of_actor: Vec<ImplItem>,
    of_bird: Vec<ImplItem>,
    /// Set if the user has written `hatch`, even wrongly.
    hatch: Option<Signature>,
}

impl Hooks {
    pub(super) fn take(items: &mut Vec<ImplItem>, mistakes: &mut Mistakes) -> Self {
        let mut hooks = Self::default();
        for mut item in std::mem::take(items) {
            match &mut item {
                ImplItem::Const(constant)
                    if CONSTANTS.iter().any(|name| constant.ident == name) =>
                {
                    constant.vis = Visibility::Inherited;
                    hooks.of_bird.push(item);
                }
                ImplItem::Fn(function)
                    if let Some(hook @ (name, parameters, signature)) = OF_ACTOR
                        .iter()
                        .chain(&OF_BIRD)
                        .find(|hook| function.sig.ident == hook.0) =>
                {
                    let is_hatch = *name == "hatch";
                    if is_hatch {
                        hooks.hatch = Some(function.sig.clone());
                    }
                    if !matches!(function.vis, Visibility::Inherited)
                        || function.sig.inputs.len() != *parameters
                        || function.sig.asyncness.is_some() != is_hatch
                        || matches!(function.sig.output, ReturnType::Type(..))
                            != signature.contains("->")
                    {
                        let remedy = format!("write `{signature}` without `pub`, or rename it");
                        mistakes.add(&function.sig.ident, format!("`{name}` is a hook; {remedy}"));
                        items.push(ImplItem::Verbatim(item.into_token_stream()));
                    } else if OF_ACTOR.contains(hook) {
                        hooks.of_actor.push(item);
                    } else {
                        hooks.of_bird.push(item);
                    }
                }
                _ => items.push(item),
            }
        }
        hooks
    }

    pub(super) fn implement(&self, species: &Species) -> TokenStream {
        let (Self { of_actor, of_bird, .. }, bird) = (self, &species.ty);
        let of_hatch = self.hatch.as_ref().filter(|signature| signature.inputs.len() == 2);
        let args = match (
            &species.options.args,
            of_hatch.and_then(|signature| signature.inputs.first()),
        ) {
            (Some(args), _) => args.to_token_stream(),
            (None, Some(FnArg::Typed(first))) => first.ty.to_token_stream(),
            (None, _) => quote!(()),
        };
        let is_hatch = |item: &ImplItem| matches!(item, ImplItem::Fn(function) if function.sig.ident == "hatch");
        let hatch = (!of_bird.iter().any(is_hatch)).then(|| self.default_hatch(species));
        let is_choice = |item: &ImplItem| matches!(item, ImplItem::Const(constant) if constant.ident == "REFUSES_RENAMES");
        let refusal = (!of_bird.iter().any(is_choice)).then(|| {
            quote!(
                const REFUSES_RENAMES: bool = true;
            )
        });
        quote! {
            impl ::flock_actix::__private::actix::Actor for #bird {
                type Context = ::flock_actix::__private::actix::Context<Self>;
                #(#of_actor)*
            }
            impl ::flock_actix::Bird for #bird {
                type Args = #args;
                #refusal
                #hatch
                #(#of_bird)*
            }
        }
    }

    fn default_hatch(&self, species: &Species) -> TokenStream {
        let span = at(&species.ty);
        let body = match self.hatch {
            None => quote_spanned!(span=> <Self as ::flock_actix::Hatch>::fill(args, bird)),
            // The user's `hatch` is wrong, and that is reported already. Using `Hatch` here would add a misleading
            // error that asks for the derive.
            Some(_) => quote!(::core::unreachable!()),
        };
        quote_spanned! {span=>
            async fn hatch(
                args: Self::Args,
                bird: &::flock_actix::Hatching,
            ) -> ::flock_actix::__private::anyhow::Result<Self> {
                #body
            }
        }
    }
}
