//! Reads `#[table(…)]` on a struct. An attribute with a name begins a table, and one without continues it.

use proc_macro2::{Span, TokenStream};
use quote::format_ident;
use syn::ext::IdentExt;
use syn::meta::ParseNestedMeta;
use syn::parse::{Parse, ParseStream, Parser};
use syn::{DeriveInput, Error, Ident, LitInt, LitStr, Result, Token, Type};

use crate::mistakes::{refuse, set_once};
use crate::syntax::named;
use crate::views::choice::ColumnChoice;
use crate::views::function::{MAX_NAME_BYTES, check_name, continuation};
use crate::views::index::Indexes;

const USAGE: &str = "write `#[table(\"name\", of = Species)]` below the derive";
const LIST: &str = "write `list(ByCustomer = (customer, placed))`, once for each list";
const UNKNOWN: &str = "unknown option; use `of`, `map`, `log`, `list`, `index`, `order_by`, `only`, `id`, \
                       `key`, `position`, `row`, `stored`, `version`, `continues` or `extends`";

pub(super) struct Options {
    pub(super) species: Type,
    pub(super) row_source: RowSource,
    /// The type of the bird's field, if the user has given it.
    pub(super) stored: Option<Type>,
    pub(super) id: AddedColumn,
    /// An entry's key or an item's position.
    pub(super) key: Option<AddedColumn>,
    pub(super) only: Option<Vec<Ident>>,
    pub(super) version: u64,
    pub(super) own: View,
    lists: Vec<View>,
}

/// A column that isn't a field of the struct.
#[derive(Clone)]
pub(super) struct AddedColumn {
    pub(super) name: Ident,
    pub(super) choice: Option<ColumnChoice>,
}

/// Where the bird keeps the struct.
#[derive(Default)]
pub(super) enum RowSource {
    #[default]
    State,
    Map(Option<LitStr>),
    Log(LitStr),
}

/// The table itself, or one of its lists.
pub(super) struct View {
    pub(super) name: String,
    pub(super) row: Ident,
    /// `None` sorts by the id and the key.
    pub(super) order: Option<Vec<Ident>>,
    pub(super) continues: Vec<TokenStream>,
    pub(super) extends: Vec<TokenStream>,
    pub(super) indexes: Indexes,
}

/// The options that have been read so far.
#[derive(Default)]
struct PartialOptions {
    species: Option<Type>,
    row_source: Option<RowSource>,
    stored: Option<Type>,
    id: Option<Ident>,
    id_choice: Option<ColumnChoice>,
    key: Option<Ident>,
    key_choice: Option<ColumnChoice>,
    position: Option<Ident>,
    only: Option<Vec<Ident>>,
    version: Option<u64>,
    row: Option<Ident>,
    order: Option<Vec<Ident>>,
    continues: Vec<TokenStream>,
    extends: Vec<TokenStream>,
    indexes: Indexes,
    lists: Vec<View>,
}

impl Options {
    pub(super) fn read_all(item: &DeriveInput) -> Result<Vec<Self>> {
        let mut tables = Vec::new();
        for attribute in named(&item.attrs, "table") {
            attribute.meta.require_list().or_else(|_| refuse(&attribute, USAGE))?;
            attribute.parse_args_with(|input: ParseStream<'_>| {
                if let Some(name) = input.parse::<Option<LitStr>>()? {
                    check_name(&name)?;
                    input.parse::<Option<Token![,]>>()?;
                    tables.push((name, PartialOptions::default()));
                }
                let Some((name, given)) = tables.last_mut() else {
                    return refuse(&attribute, USAGE);
                };
                syn::meta::parser(|option| given.add(name, &option)).parse2(input.parse()?)
            })?;
        }
        if tables.is_empty() {
            return Err(Error::new(Span::call_site(), USAGE));
        }
        let all = tables.into_iter().map(|(name, given)| given.finish(&name, &item.ident));
        let all = all.collect::<Result<Vec<_>>>()?;
        refuse_repeated_rows(&all)?;
        Ok(all)
    }

    pub(super) fn views(&self) -> impl Iterator<Item = &View> {
        std::iter::once(&self.own).chain(&self.lists)
    }
}

fn refuse_repeated_rows(tables: &[Options]) -> Result<()> {
    let rows: Vec<_> =
        tables.iter().flat_map(Options::views).map(|view| view.row.clone()).collect();
    let Some(row) = repeated(&rows) else { return Ok(()) };
    let remedy = "rename the list, or give the table `row = AnotherName`";
    refuse(row, format!("two row types would have the name `{row}`; {remedy}"))
}

impl PartialOptions {
    fn add(&mut self, table: &LitStr, option: &ParseNestedMeta<'_>) -> Result<()> {
        let word = option.path.require_ident()?;
        let name = || value(option, "\"name\"");
        let column = || value(option, "column_name");
        let list = || columns(option.input, word, &format!("write `{word}(first, second)`"));
        let has_list = option.input.peek(syn::token::Paren);
        match word.to_string().as_str() {
            "of" => set_once(&mut self.species, value(option, "Species")?, word),
            "map" => {
                let name = option.input.peek(Token![=]).then(name).transpose()?;
                set_once(&mut self.row_source, RowSource::Map(name), word)
            }
            "log" => set_once(&mut self.row_source, RowSource::Log(name()?), word),
            "stored" => set_once(&mut self.stored, value(option, "Stored<Self>")?, word),
            "id" if has_list => set_once(&mut self.id_choice, choice(option.input)?, word),
            "key" if has_list => set_once(&mut self.key_choice, choice(option.input)?, word),
            "id" => set_once(&mut self.id, column()?, word),
            "key" => set_once(&mut self.key, column()?, word),
            "position" => set_once(&mut self.position, column()?, word),
            "row" => set_once(&mut self.row, value(option, "TypeName")?, word),
            "only" => set_once(&mut self.only, list()?, word),
            "order_by" => set_once(&mut self.order, list()?, word),
            "list" => View::read_list(table, option).map(|view| self.lists.push(view)),
            "index" => self.indexes.add(option),
            "version" => {
                set_once(&mut self.version, value::<LitInt>(option, "2")?.base10_parse()?, word)
            }
            "continues" => {
                continuation(&value(option, "\"…\"")?).map(|tokens| self.continues.push(tokens))
            }
            "extends" => {
                continuation(&value(option, "\"…\"")?).map(|tokens| self.extends.push(tokens))
            }
            _ => refuse(word, UNKNOWN),
        }
    }

    fn finish(self, name: &LitStr, item: &Ident) -> Result<Options> {
        let Self { stored, only, order, continues, extends, indexes, lists, .. } = self;
        let Some(species) = self.species else { return refuse(name, USAGE) };
        let or = |given: Option<Ident>, usual: &str| {
            given.unwrap_or_else(|| Ident::new(usual, item.span().located_at(name.span())))
        };
        let row_source = self.row_source.unwrap_or_default();
        if self.key_choice.is_some() && !matches!(row_source, RowSource::Map(_)) {
            return refuse(name, "`key(…)` chooses the column for a map's keys; add `map`");
        }
        let key = match (&row_source, self.key, self.position) {
            (RowSource::State | RowSource::Log(_), Some(key), _) => {
                return refuse(
                    key,
                    "`key` names the column for a map's keys; add `map`, or sort with `order_by(…)`",
                );
            }
            (RowSource::State | RowSource::Map(_), _, Some(position)) => {
                return refuse(
                    position,
                    "only a log's items have a position; add `log = \"name\"`",
                );
            }
            (RowSource::State, ..) => None,
            (RowSource::Map(_), key, _) => Some(or(key, "key")),
            (RowSource::Log(_), _, position) => Some(or(position, "position")),
        };
        let row = or(self.row, &format_ident!("{item}Row").to_string());
        let own = View { name: name.value(), row, order, continues, extends, indexes };
        let id = AddedColumn { name: or(self.id, "id"), choice: self.id_choice };
        let key = key.map(|name| AddedColumn { name, choice: self.key_choice });
        let version = self.version.unwrap_or(1);
        Ok(Options { species, row_source, stored, id, key, only, version, own, lists })
    }
}

impl View {
    fn read_list(table: &LitStr, list: &ParseNestedMeta<'_>) -> Result<Self> {
        let mut sorted = None;
        let mut continues = Vec::new();
        let mut extends = Vec::new();
        if !list.input.peek(syn::token::Paren) {
            return refuse(&list.path, LIST);
        }
        list.parse_nested_meta(|option| {
            let word = option.path.require_ident()?;
            match option.value() {
                Ok(text) if word == "continues" => continues.push(continuation(&text.parse()?)?),
                Ok(text) if word == "extends" => extends.push(continuation(&text.parse()?)?),
                Ok(order) if sorted.is_none() => {
                    sorted = Some((word.clone(), columns(order, word, LIST)?));
                }
                _ => return refuse(word, LIST),
            }
            Ok(())
        })?;
        let Some((row, order)) = sorted.filter(|(_, order)| !order.is_empty()) else {
            return refuse(&list.path, LIST);
        };
        let name = list_name(&table.value(), &row);
        if check_name(&LitStr::new(&name, row.span())).is_err() {
            let remedy = format!("shorten it to {MAX_NAME_BYTES} ASCII characters");
            return refuse(row, format!("this list would be stored as `{name}`; {remedy}"));
        }
        Ok(Self { name, row, order: Some(order), continues, extends, indexes: Indexes::default() })
    }
}

/// `orders_by_customer` for `ByCustomer` and for `OrdersByCustomer`. It is stored, and must never change.
fn list_name(table: &str, row: &Ident) -> String {
    let mut name = String::new();
    for letter in row.unraw().to_string().chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_lowercase());
    }
    let prefix = format!("{table}_");
    if name.starts_with(&prefix) { name } else { prefix + &name }
}

/// Reads `= value`.
pub(super) fn value<T: Parse>(option: &ParseNestedMeta<'_>, example: &str) -> Result<T> {
    let word = option.path.require_ident()?;
    option
        .value()
        .and_then(T::parse)
        .or_else(|_| refuse(word, format!("write `{word} = {example}`")))
}

/// Reads `(decimal)`, or another choice.
fn choice(input: ParseStream<'_>) -> Result<ColumnChoice> {
    let inner;
    syn::parenthesized!(inner in input);
    inner.parse()
}

/// Reads `(first, second)`, or one name without parentheses.
fn columns(input: ParseStream<'_>, word: &Ident, usage: &str) -> Result<Vec<Ident>> {
    let read = || {
        if let Some(only) = input.parse()? {
            return Ok(vec![only]);
        }
        let inner;
        syn::parenthesized!(inner in input);
        Ok(Vec::from_iter(inner.parse_terminated(Ident::parse, Token![,])?))
    };
    let names = read().or_else(|_: Error| refuse(word, usage))?;
    match repeated(&names) {
        Some(name) => refuse(name, "this column is named twice; remove one"),
        None => Ok(names),
    }
}

fn repeated(names: &[Ident]) -> Option<&Ident> {
    names.iter().enumerate().find(|(at, name)| names[..*at].contains(name)).map(|(_, name)| name)
}
