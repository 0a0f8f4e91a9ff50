//! The columns of a table: the id, an entry's key or an item's position, and the fields.

use proc_macro2::TokenStream;
use quote::quote;
use syn::ext::IdentExt;
use syn::{Field, FieldsNamed, Ident, LitStr, Result};

use crate::mistakes::{refuse, set_once};
use crate::syntax::{named, without_self};
use crate::views::choice::ColumnChoice;
use crate::views::row::MAX_FIELDS;
use crate::views::table::options::{AddedColumn, Options, RowSource, value};
use crate::views::table::serde_options::SerdeOptions;

const OPTIONS: &str =
    "write `skip`, `text`, `json`, `decimal`, `as = Type` or `name = column_name` in `#[table(…)]`";
const FLATTENED: &str = "a table can't see the fields inside this one; add `#[table(json)]` for one \
                         column with all of them, or `#[table(skip)]`";

pub(super) struct Columns(pub(super) Vec<Column>);

pub(super) struct Column {
    pub(super) name: Ident,
    pub(super) origin: Origin,
    pub(super) ty: TokenStream,
    pub(super) choice: Option<ColumnChoice>,
    pub(super) serde: SerdeOptions,
}

pub(super) enum Origin {
    Id,
    /// Of an entry, or the position of an item.
    Key,
    Field(Ident),
}

impl Columns {
    pub(super) fn read(item: &Ident, fields: &FieldsNamed, options: &Options) -> Result<Self> {
        let row = &options.own.row;
        let table = quote!(<#row as ::flock_actix::__private::tables::TableRow>);
        let id = Column::added(&options.id, Origin::Id, quote!(#table::Id));
        let key = options.key.as_ref();
        let key = key.map(|key| Column::added(key, Origin::Key, quote!(#table::Key)));
        let mut all = Self(std::iter::once(id).chain(key).collect());
        for field in &fields.named {
            all.0.extend(Column::of_field(item, field)?);
        }
        if let Some(only) = &options.only {
            only.iter().try_for_each(|name| all.find(name).map(drop))?;
            // The id and a log's position stay even if `only` doesn't list them. A map's key doesn't, because it can be
            // a secret, such as a token.
            let always_stays = |column: &Column| {
                matches!(
                    (&column.origin, &options.row_source),
                    (Origin::Id, _) | (Origin::Key, RowSource::Log(_))
                )
            };
            all.0.retain(|column| always_stays(column) || only.contains(&column.name));
        }
        for (at, column) in all.0.iter().enumerate() {
            column.check(&all.0[..at], &options.row_source)?;
        }
        Ok(all)
    }

    pub(super) fn find(&self, name: &Ident) -> Result<&Column> {
        if let Some(column) = self.0.iter().find(|column| column.name == *name) {
            return Ok(column);
        }
        let names: Vec<_> = self.0.iter().map(|column| format!("`{}`", column.name)).collect();
        refuse(name, format!("the table has no column `{name}`; use one of {}", names.join(", ")))
    }
}

impl Column {
    fn added(column: &AddedColumn, origin: Origin, ty: TokenStream) -> Self {
        let AddedColumn { name, choice } = column.clone();
        Self { name, origin, ty, choice, serde: SerdeOptions::default() }
    }

    /// `None` if the field is left out.
    fn of_field(item: &Ident, field: &Field) -> Result<Option<Self>> {
        let Some(ident) = &field.ident else { return Ok(None) };
        let mut name = None;
        // `Some(None)` is `skip`.
        let mut choice = None;
        for attribute in named(&field.attrs, "table") {
            attribute.meta.require_list().or_else(|_| refuse(&attribute, OPTIONS))?;
            attribute.parse_nested_meta(|option| {
                let word = option.path.require_ident()?;
                if let Some(chosen) = ColumnChoice::of_option(&option)? {
                    return set_once(&mut choice, Some(chosen), word);
                }
                match word.to_string().as_str() {
                    "skip" => set_once(&mut choice, None, word),
                    "name" => set_once(&mut name, value(&option, "column_name")?, word),
                    _ => refuse(word, format!("unknown option; {OPTIONS}")),
                }
            })?;
        }
        let mut serde = SerdeOptions::read(&field.attrs);
        if matches!(choice, Some(None)) || !serde.is_stored() {
            return Ok(None);
        }
        // The column's name replaces serde's. A field that is renamed only in Rust then changes no stored row.
        if name.is_some() {
            serde.remove("rename");
        }
        let name = name.unwrap_or_else(|| ident.clone());
        let ty = without_self(&field.ty, item);
        let choice = choice.flatten();
        Ok(Some(Self { name, origin: Origin::Field(ident.clone()), ty, choice, serde }))
    }

    pub(super) const fn field(&self) -> Option<&Ident> {
        if let Origin::Field(field) = &self.origin { Some(field) } else { None }
    }

    fn check(&self, earlier: &[Self], row_source: &RowSource) -> Result<()> {
        let name = &self.name;
        if let Some(flatten) = self.serde.find("flatten").filter(|_| self.choice.is_none()) {
            return refuse(flatten, FLATTENED);
        }
        if earlier.len() == MAX_FIELDS {
            let remedy = "leave some fields out with `#[table(skip)]`";
            return refuse(name, format!("a table has at most {MAX_FIELDS} columns; {remedy}"));
        }
        if name == "bird" {
            let remedy = self.how_to_rename(row_source);
            return refuse(
                name,
                format!("in SQL, the column `bird` has the bird's name; {remedy}"),
            );
        }
        let clashes =
            |other: &&Self| other.name == *name || other.serde_name() == self.serde_name();
        let Some(other) = earlier.iter().find(clashes) else { return Ok(()) };
        let remedy = other.how_to_rename(row_source);
        refuse(name, format!("this has the same name as the column `{}`; {remedy}", other.name))
    }

    fn serde_name(&self) -> String {
        self.serde.text("rename").map_or_else(|| self.name.unraw().to_string(), LitStr::value)
    }

    const fn how_to_rename(&self, row_source: &RowSource) -> &'static str {
        match (&self.origin, row_source) {
            (Origin::Id, _) => "add `id = another_name` to `#[table]`, for the bird's id",
            (Origin::Key, RowSource::Log(_)) => {
                "add `position = another_name` to `#[table]`, for the item's position"
            }
            (Origin::Key, _) => "add `key = another_name` to `#[table]`, for the entry's key",
            (Origin::Field(_), _) => "put `#[table(name = another_name)]` on the field",
        }
    }
}
