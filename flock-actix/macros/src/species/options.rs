//! The options of `#[species(…)]` and `#[message(…)]`.

use proc_macro2::{Span, TokenStream};
use quote::ToTokens;
use syn::meta::ParseNestedMeta;
use syn::parse::{Parse, ParseStream, Parser};
use syn::spanned::Spanned;
use syn::{Attribute, Error, Ident, LitStr, Path, Result, Token, Type, parenthesized};

use crate::mistakes::{Mistakes, refuse, set_once};
use crate::syntax::wire_name;

const MAX_NAME_BYTES: usize = 255;

mod word {
    syn::custom_keyword!(alias);
}

#[derive(Default)]
pub(super) struct SpeciesOptions {
    pub(super) name: String,
    /// The first is the wire name.
    pub(super) former_names: Vec<LitStr>,
    pub(super) id: Option<Type>,
    /// Also set by `id`.
    pub(super) args: Option<Type>,
    pub(super) prefix: Option<LitStr>,
    in_memory: Option<()>,
    /// The options without a value that are passed on to `bird!`, such as `fenced`.
    pub(super) flags: Vec<Ident>,
    pub(super) handlers: Vec<ListedHandler>,
    /// The jobs whose results need no method.
    pub(super) jobs: Vec<Type>,
}

/// A message with a hand-written handler.
pub(super) struct ListedHandler {
    pub(super) message: TokenStream,
    pub(super) name: LitStr,
    pub(super) aliases: Vec<LitStr>,
}

#[derive(Default)]
pub(super) struct MessageOptions {
    pub(super) name: Option<LitStr>,
    pub(super) aliases: Vec<LitStr>,
    pub(super) ty: Option<Ident>,
    pub(super) derives: Vec<Path>,
    pub(super) transparent: Option<Ident>,
    pub(super) inbox: Option<Ident>,
    pub(super) not_compared: Vec<Ident>,
}

impl SpeciesOptions {
    /// Reads the options up to the first mistake.
    pub(super) fn read(tokens: TokenStream, mistakes: &mut Mistakes) -> Self {
        let mut options = Self::default();
        let read = (|input: ParseStream<'_>| options.read_all(input)).parse2(tokens);
        mistakes.note(read.and_then(|()| options.check()));
        options
    }

    pub(super) const fn is_durable(&self) -> bool {
        self.in_memory.is_none()
    }

    fn read_all(&mut self, input: ParseStream<'_>) -> Result<()> {
        if !input.peek(LitStr) {
            let text = "begin with the name under which the species is stored and known to other \
                        nests, as in `#[species(\"room\", id = u64)]`";
            return Err(Error::new(Span::call_site(), text));
        }
        self.name = read_name(input)?.value();
        if !input.is_empty() {
            input.parse::<Token![,]>()?;
        }
        syn::meta::parser(|option| self.read_one(&option)).parse2(input.parse()?)
    }

    fn read_one(&mut self, option: &ParseNestedMeta<'_>) -> Result<()> {
        let word = option.path.require_ident()?;
        let ty = || {
            let ty = option.value().and_then(Type::parse);
            ty.or_else(|_| refuse(word, format!("write a type without quotes: `{word} = u64`")))
        };
        match word.to_string().as_str() {
            "id" => {
                set_once(&mut self.args, ty()?, word)?;
                self.id.clone_from(&self.args);
            }
            "args" => set_once(&mut self.args, ty()?, word)?,
            "prefix" => set_once(&mut self.prefix, option.value()?.parse()?, word)?,
            "formerly" => self.former_names.push(read_name(option.value()?)?),
            "in_memory" => set_once(&mut self.in_memory, (), word)?,
            "migrates" | "rehatches" | "keeps_instance" | "fenced" | "supervised" | "scoped" => {
                self.flags.push(word.clone())
            }
            "handlers" => self.handlers.extend(read_list(option.input)?),
            "jobs" => self.jobs.extend(read_list(option.input)?),
            "durable" => {
                refuse(word, "a species is durable unless it is `in_memory`; remove this")?
            }
            _ => refuse(
                word,
                "unknown option; use `id = Type`, `prefix = \"…\"`, `args = Type`, `handlers(…)`, \
                 `jobs(…)`, `formerly = \"…\"`, `in_memory`, `migrates`, `rehatches`, \
                 `keeps_instance`, `fenced`, `supervised` or `scoped`",
            )?,
        }
        Ok(())
    }

    fn check(&mut self) -> Result<()> {
        if self.is_durable()
            && let Some(at) =
                self.flags.iter().position(|flag| flag == "migrates" || flag == "rehatches")
        {
            let flag = self.flags.remove(at);
            let remedy = format!("remove `{flag}`, or add `in_memory`");
            return refuse(flag, format!("a durable bird gets its state from the store; {remedy}"));
        }
        match (&self.prefix, &self.id) {
            (Some(prefix), None) => refuse(prefix, "a prefix stands before an id; add `id = Type`"),
            (None, Some(_)) if let Some(first) = self.former_names.first() => {
                let remedy = format!(
                    "add `prefix = {:?}`, or the prefix that they have",
                    first.value() + "-"
                );
                refuse(
                    first,
                    format!("birds keep their names when their species is renamed; {remedy}"),
                )
            }
            _ => Ok(()),
        }
    }
}

impl Parse for ListedHandler {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let message = input.parse::<Type>()?.into_token_stream();
        let name = match input.parse::<Option<Token![as]>>()? {
            Some(_) => read_name(input)?,
            None => LitStr::new(&wire_name(&message), message.span()),
        };
        let mut aliases = Vec::new();
        while input.parse::<Option<word::alias>>()?.is_some() {
            aliases.push(read_name(input)?);
        }
        Ok(Self { message, name, aliases })
    }
}

impl MessageOptions {
    pub(super) fn read(attributes: &[Attribute]) -> Result<Self> {
        let mut options = Self::default();
        for attribute in attributes {
            let text = "each method is a message already; remove this, or move it in front of an \
                        argument that is an existing message: `#[message] add: Add`";
            attribute.meta.require_list().or_else(|_| refuse(attribute, text))?;
            attribute.parse_nested_meta(|option| options.read_one(&option))?;
        }
        Ok(options)
    }

    /// Whether an option is about the generated message type.
    pub(super) const fn describe_a_type(&self) -> bool {
        self.ty.is_some() || self.transparent.is_some() || !self.derives.is_empty()
    }

    fn read_one(&mut self, option: &ParseNestedMeta<'_>) -> Result<()> {
        let word = option.path.require_ident()?;
        match word.to_string().as_str() {
            "name" => set_once(&mut self.name, read_name(option.value()?)?, word)?,
            "alias" => self.aliases.push(read_name(option.value()?)?),
            "type" => set_once(&mut self.ty, option.value()?.parse()?, word)?,
            "derive" => self.derives.extend(read_list(option.input)?),
            "transparent" => set_once(&mut self.transparent, word.clone(), word)?,
            "inbox" => set_once(&mut self.inbox, word.clone(), word)?,
            "not_compared" => self.not_compared.extend(read_list(option.input)?),
            _ => refuse(
                word,
                "unknown option; use `name = \"…\"`, `alias = \"…\"`, `type = Name`, `derive(…)`, \
                 `transparent`, `inbox` or `not_compared(…)`",
            )?,
        }
        Ok(())
    }
}

fn read_list<T: Parse>(input: ParseStream<'_>) -> Result<Vec<T>> {
    let list;
    parenthesized!(list in input);
    Ok(list.parse_terminated(T::parse, Token![,])?.into_iter().collect())
}

fn read_name(input: ParseStream<'_>) -> Result<LitStr> {
    let name: LitStr = input.parse()?;
    let text = name.value();
    // Not for users: Flock's own species are written as `"flock.name" in crate`.
    let is_built_in = input.parse::<Option<Token![in]>>()?.is_some();
    if is_built_in {
        input.parse::<Token![crate]>()?;
    }
    if !(1..=MAX_NAME_BYTES).contains(&text.len()) || text.contains(char::is_control) {
        refuse(name, format!("use 1 to {MAX_NAME_BYTES} bytes and no control characters"))
    } else if text.starts_with("flock.") && !is_built_in {
        refuse(name, "wire names that begin with `flock.` are Flock's own; choose another")
    } else {
        Ok(name)
    }
}
