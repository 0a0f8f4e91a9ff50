//! Reads a method, and checks that it can be a message.

use proc_macro2::TokenStream;
use quote::{ToTokens, format_ident, quote_spanned};
use syn::ext::IdentExt;
use syn::{
    Attribute, FnArg, Ident, ImplItemFn, LitStr, Pat, PatType, Receiver, ReceiverKind, Result,
    ReturnType, Safety, Signature, Type, Visibility,
};

use crate::mistakes::refuse;
use crate::species::Species;
use crate::species::options::MessageOptions;
use crate::species::schedule::{self, Schedule};
use crate::syntax::{self, at, last_segment, named, take, without_self};

/// The methods of `BirdRef`, and those that it has from the traits of the prelude. A call would reach
/// them instead of the bird, or be ambiguous.
const RESERVED: &str = "do_send follow is_bound keep_awake name recipient send \
                        clone clone_from clone_into eq into ne to_owned try_into";

const AWAITS: &str = "a method is one turn, and can't await; start a job with `Stored::run`, or \
                      write a `Handler` that returns a future and list it in `handlers(…)`";
const HELPER: &str = "If this is a helper and no message, move it to another `impl` block";

pub(super) struct Method {
    pub(super) ident: Ident,
    pub(super) vis: Visibility,
    pub(super) docs: Vec<Attribute>,
    pub(super) cfgs: Vec<Attribute>,
    pub(super) options: MessageOptions,
    pub(super) schedule: Option<Schedule>,
    pub(super) kind: Kind,
    /// The message's type and wire name.
    pub(super) message: TokenStream,
    pub(super) name: LitStr,
    /// Without `self` and the context.
    pub(super) arguments: Vec<Argument>,
    /// The position of the context among the arguments.
    pub(super) context: Option<usize>,
    /// Whether it takes `&self`.
    pub(super) only_reads: bool,
    pub(super) output: TokenStream,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The arguments are the fields of a new message type.
    Generated,
    /// The only argument is the message.
    Existing,
    /// The only argument is a message that Flock sends: a reminder, a return or a job's result.
    Notice,
}

pub(super) struct Argument {
    pub(super) name: Ident,
    pub(super) ty: TokenStream,
    pub(super) serde: Vec<Attribute>,
}

impl Method {
    /// Also removes the attributes that only this macro knows. `None` for a function without `self`.
    pub(super) fn read(function: &mut ImplItemFn, species: &Species) -> Result<Option<Self>> {
        let (options, mut parameters) = take_attributes(function);
        let schedule = take(&mut function.attrs, "schedule");
        let ImplItemFn { attrs, vis, sig, .. } = &*function;
        if sig.receiver().is_none() {
            let needs_self =
                !options.is_empty() || !schedule.is_empty() || parameters.iter().any(is_marked);
            return if needs_self { refuse(&sig.ident, "add `&mut self`") } else { Ok(None) };
        }
        check_signature(sig)?;
        let options = MessageOptions::read(&options)?;
        let context = parameters.iter().position(is_context);
        if let Some(at) = context {
            parameters.remove(at);
        }
        let kind = Kind::of(&parameters, &options)?;
        let read = |parameter| Argument::read(parameter, kind, species);
        let arguments = parameters.iter().map(read).collect::<Result<Vec<_>>>()?;
        let ident = sig.ident.clone();
        if kind != Kind::Notice && RESERVED.split(' ').any(|reserved| ident == reserved) {
            let text = format!("callers would reach `BirdRef`'s own `{ident}`; rename this method");
            return refuse(ident, text);
        }
        let (message, name) = match (kind, &arguments[..]) {
            (Kind::Existing | Kind::Notice, [only]) => {
                (only.ty.clone(), syntax::wire_name(&only.ty))
            }
            _ => {
                // Without the suffix, `Order::status` would collide with the user's `OrderStatus`.
                let name = syntax::upper_camel_case(&ident);
                let ty = format_ident!("{}{name}Message", species.ident, span = at(&ident));
                (options.ty.as_ref().unwrap_or(&ty).to_token_stream(), name)
            }
        };
        let method = Self {
            schedule: Schedule::read(&schedule)?,
            name: options.name.clone().unwrap_or_else(|| LitStr::new(&name, ident.span())),
            output: read_output(sig, kind, species)?,
            only_reads: sig.receiver().and_then(is_mutable_reference) == Some(false),
            vis: vis.clone(),
            docs: named(attrs, "doc"),
            cfgs: named(attrs, "cfg"),
            ident,
            options,
            kind,
            message,
            arguments,
            context,
        };
        schedule::check(&method, species)?;
        method.check_durable_options(species)?;
        Ok(Some(method))
    }

    /// The names on the wire of the arguments in `not_compared`.
    pub(super) fn not_compared(&self) -> impl Iterator<Item = String> {
        self.options.not_compared.iter().map(|argument| field_name(argument).unraw().to_string())
    }

    fn check_durable_options(&self, species: &Species) -> Result<()> {
        let MessageOptions { inbox, not_compared, transparent, .. } = &self.options;
        let Some(word) = inbox.as_ref().or(not_compared.first()) else { return Ok(()) };
        if !species.options.is_durable() {
            return refuse(word, "this needs a store; remove `in_memory` from `#[species]`");
        } else if self.kind == Kind::Notice {
            return refuse(word, "only Flock sends this method's message; remove this");
        }
        for word in not_compared.iter().filter(|_| self.kind == Kind::Generated) {
            let is_renamed =
                |attribute: &Attribute| attribute.to_token_stream().to_string().contains("rename");
            match self.arguments.iter().find(|argument| argument.name == field_name(word)) {
                None => return refuse(word, "the method has no argument of this name"),
                Some(argument)
                    if transparent.is_some() || argument.serde.iter().any(is_renamed) =>
                {
                    return refuse(
                        word,
                        "this argument isn't sent under its name; remove `rename` or `transparent`",
                    );
                }
                Some(_) => {}
            }
        }
        Ok(())
    }
}

/// Returns the method's `#[message]` attributes, and its parameters as they were written.
fn take_attributes(function: &mut ImplItemFn) -> (Vec<Attribute>, Vec<PatType>) {
    let mut parameters = Vec::new();
    for input in &mut function.sig.inputs {
        if let FnArg::Typed(parameter) = input {
            parameters.push(parameter.clone());
            take(&mut parameter.attrs, "message");
            take(&mut parameter.attrs, "serde");
        }
    }
    (take(&mut function.attrs, "message"), parameters)
}

/// `None` if the receiver is no reference.
fn is_mutable_reference(receiver: &Receiver) -> Option<bool> {
    match &receiver.kind {
        ReceiverKind::Reference(_, _, mutability) => Some(mutability.is_some()),
        ReceiverKind::Typed(_, ty) if let Type::Reference(reference) = &**ty => {
            Some(reference.mutability.is_some())
        }
        _ => None,
    }
}

fn check_signature(sig: &Signature) -> Result<()> {
    if let Some(word) = sig.asyncness {
        refuse(word, format!("{AWAITS}. {HELPER}"))
    } else if let Safety::Unsafe(word) = sig.safety {
        refuse(word, format!("any caller can send a message; remove `unsafe`. {HELPER}"))
    } else if !sig.generics.params.is_empty() {
        refuse(&sig.generics, format!("a message can't be generic; use concrete types. {HELPER}"))
    } else if let Some(receiver) =
        sig.receiver().filter(|receiver| is_mutable_reference(receiver).is_none())
    {
        refuse(receiver, "the bird outlives the call; write `&self` or `&mut self`")
    } else {
        Ok(())
    }
}

fn read_output(sig: &Signature, kind: Kind, species: &Species) -> Result<TokenStream> {
    let ReturnType::Type(_, ty) = &sig.output else {
        return Ok(quote_spanned!(at(&sig.ident)=> ()));
    };
    let futures = ["ResponseFuture", "ResponseActFuture", "AtomicResponse"];
    if last_segment(ty).is_some_and(|segment| futures.iter().any(|name| segment.ident == name)) {
        refuse(ty, format!("{AWAITS}. {HELPER}"))
    } else if syntax::is_opaque(ty) {
        refuse(ty, format!("the caller must decode the answer; return a concrete type. {HELPER}"))
    } else if kind != Kind::Notice && syntax::borrows(ty) {
        let remedy = "return an owned value, such as a `String` or a clone";
        refuse(ty, format!("an answer leaves the bird, and can't borrow; {remedy}. {HELPER}"))
    } else {
        Ok(without_self(ty, &species.ty))
    }
}

impl Kind {
    fn of(parameters: &[PatType], options: &MessageOptions) -> Result<Self> {
        if let Some(word) = options.transparent.as_ref().filter(|_| parameters.len() != 1) {
            return refuse(
                word,
                "only a message with one argument can be transparent; remove this",
            );
        }
        let is_generated = options.describe_a_type();
        let is_whole =
            |parameter: &&PatType| is_marked(parameter) || (is_notice(parameter) && !is_generated);
        match parameters.iter().find(is_whole) {
            None => Ok(Self::Generated),
            Some(parameter) if parameters.len() > 1 => refuse(
                &parameter.ty,
                "this is the whole message; remove the other arguments. If it is only a value, \
                 write `#[message(type = Name)]` above the method",
            ),
            Some(parameter) if is_generated => refuse(
                parameter,
                "this message exists already; remove `type`, `derive` and `transparent`",
            ),
            Some(parameter) if is_marked(parameter) => Ok(Self::Existing),
            Some(_) => Ok(Self::Notice),
        }
    }
}

fn is_marked(parameter: &PatType) -> bool {
    !named(&parameter.attrs, "message").is_empty()
}

fn is_notice(parameter: &PatType) -> bool {
    last_segment(&parameter.ty).is_some_and(|segment| {
        if segment.arguments.is_none() {
            segment.ident == "Reminder"
        } else {
            ["Due", "Undelivered", "Done", "JobProgress"].iter().any(|name| segment.ident == name)
        }
    })
}

fn is_context(parameter: &PatType) -> bool {
    let Type::Reference(reference) = &*parameter.ty else { return false };
    last_segment(&reference.elem).is_some_and(|segment| segment.ident == "Context")
}

impl Argument {
    fn read(parameter: &PatType, kind: Kind, species: &Species) -> Result<Self> {
        let PatType { attrs, pat, ty, .. } = parameter;
        let serde = named(attrs, "serde");
        if syntax::borrows(ty) {
            let remedy = "take an owned value, such as `String` for `&str` or `Vec<T>` for `&[T]`";
            return refuse(ty, format!("a message can't borrow; {remedy}. {HELPER}"));
        } else if syntax::is_opaque(ty) {
            return refuse(
                ty,
                format!("a message can't be generic; use a concrete type. {HELPER}"),
            );
        } else if let Some(attribute) = named(attrs, "cfg").first() {
            return refuse(attribute, "put `#[cfg]` on the whole method");
        } else if let Some(attribute) = serde.first().filter(|_| kind != Kind::Generated) {
            return refuse(attribute, "this message exists already; put `#[serde]` on its type");
        }
        for mark in named(attrs, "message") {
            let text = "write `#[message]` here, and the attribute with options above the method";
            mark.meta.require_path_only().or_else(|_| refuse(&mark, text))?;
        }
        let name = match (&**pat, kind) {
            (Pat::Ident(binding), Kind::Generated) => field_name(&binding.ident),
            (_, Kind::Generated) => refuse(
                pat,
                "arguments are sent by name; give this one a name, or put `#[message]` in front of \
                 it if it is an existing message",
            )?,
            _ => Ident::new("message", at(pat)),
        };
        Ok(Self { name, ty: without_self(ty, &species.ty), serde })
    }
}

/// Drops leading underscores, so that an argument keeps its name on the wire when it becomes unused.
fn field_name(argument: &Ident) -> Ident {
    let name = argument.unraw().to_string();
    let name = name.trim_start_matches('_');
    let parsed = syn::parse_str(name).or_else(|error| match name {
        "crate" | "self" | "super" => Err(error),
        _ if name.starts_with(char::is_alphabetic) => Ok(Ident::new_raw(name, argument.span())),
        _ => Err(error),
    });
    let mut field: Ident = parsed.unwrap_or_else(|_| argument.clone());
    field.set_span(argument.span());
    field
}
