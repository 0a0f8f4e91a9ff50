//! `#[schedule]` on a method.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::ext::IdentExt;
use syn::parse::{ParseStream, Parser};
use syn::{Attribute, Error, LitStr, Result, Token};

use crate::mistakes::{refuse, set_once};
use crate::species::Species;
use crate::species::method::{Kind, Method};
use crate::syntax::at;

const USAGE: &str =
    "write `#[schedule(\"0 3 * * *\", zone = \"Europe/Berlin\")]`; the zone may be \"UTC\"";

pub(super) struct Schedule {
    expression: LitStr,
    zone: LitStr,
}

impl Schedule {
    pub(super) fn read(attributes: &[Attribute]) -> Result<Option<Self>> {
        let attribute = match attributes {
            [] => return Ok(None),
            [attribute] => attribute,
            [_, second, ..] => {
                return refuse(second, "a method has one schedule; write a second method");
            }
        };
        let read = |input: ParseStream<'_>| {
            let expression = input.parse()?;
            input.parse::<Token![,]>()?;
            let mut zone = None;
            let options = syn::meta::parser(|option| match option.path.require_ident()? {
                word if word == "zone" => set_once(&mut zone, option.value()?.parse()?, word),
                word => refuse(word, USAGE),
            });
            options.parse2(input.parse()?)?;
            Ok(Self { expression, zone: zone.ok_or_else(|| input.error(USAGE))? })
        };
        attribute.parse_args_with(read).map(Some).map_err(|_| Error::new_spanned(attribute, USAGE))
    }
}

/// Refuses a schedule that Flock couldn't call.
pub(super) fn check(method: &Method, species: &Species) -> Result<()> {
    let Some(Schedule { expression, .. }) = &method.schedule else { return Ok(()) };
    let takes_at_most_the_time = method.kind == Kind::Generated
        && method.options.transparent.is_none()
        && method.arguments.iter().all(|argument| argument.name == "due");
    if !species.options.is_durable() {
        refuse(expression, "a schedule needs a store; remove `in_memory`")
    } else if species.options.args.is_some() {
        refuse(
            expression,
            "a schedule runs once for the whole flock, so its species has no `id` and no `args`. For \
             a schedule of each bird, call `remind` with a `Cron`",
        )
    } else if !takes_at_most_the_time {
        refuse(&method.ident, "a method with a schedule takes no argument, or `due: SystemTime`")
    } else {
        Ok(())
    }
}

/// What follows the method's entry in the species' list of handlers.
pub(super) fn declare(method: &Method) -> Option<TokenStream> {
    let Method { ident, name, options, arguments, output, .. } = method;
    let Schedule { expression, zone } = method.schedule.as_ref()?;
    let private = quote!(::flock_actix::__private);
    let aliases = &options.aliases;
    let method_name = ident.unraw().to_string();
    let takes_time = !arguments.is_empty();
    let types = arguments.iter().map(|argument| &argument.ty);
    let checks = types
        .map(|ty| quote_spanned!(at(ty)=> let _: fn(::std::time::SystemTime) -> #ty = |due| due;));
    let check_output =
        quote_spanned!(at(output)=> let _ = <#output as #private::NoticeOutput>::CAN_FAIL;);
    Some(quote_spanned! {at(expression)=>
        .scheduled({
            ::core::assert!(#private::HAS_CRON, "a schedule needs the feature `cron` of flock-actix");
            #(#checks)*
            #check_output
            &#private::DeclaredSchedule {
                method: #method_name,
                wire_names: &[#name, #(#aliases),*],
                expression: #expression,
                zone: #zone,
                takes_time: #takes_time,
            }
        })
    })
}

/// Lets any call start the one bird that is named after the species.
pub(super) fn start_on_demand(methods: &[Method], species: &Species) -> Option<TokenStream> {
    let Schedule { expression, .. } = methods.iter().find_map(|method| method.schedule.as_ref())?;
    let bird = &species.ty;
    Some(quote_spanned! {at(expression)=>
        impl ::flock_actix::birds::OnDemand for #bird {
            fn args(name: &str) -> ::core::option::Option<()> {
                (name == <Self as ::flock_actix::__private::SpeciesInfo>::SPECIES).then_some(())
            }
        }
    })
}
