//! The type of a column, as `#[view_row(…)]` or `#[table(…)]` chooses it.

use proc_macro2::TokenStream;
use quote::{ToTokens, quote, quote_spanned};
use syn::ext::IdentExt;
use syn::meta::ParseNestedMeta;
use syn::parse::{Parse, ParseStream};
use syn::{Field, Ident, Result, Token, Type};

use crate::mistakes::refuse;
use crate::syntax::{at, named};

const USAGE: &str = "choose one of `text`, `json`, `decimal` and `as = Type`";

#[derive(Clone)]
pub(super) enum ColumnChoice {
    Text,
    Json,
    Decimal,
    /// The column of this type.
    As(Box<Type>),
}

impl ColumnChoice {
    /// Reads `#[view_row(…)]`.
    pub(super) fn of_field(field: &Field) -> Result<Option<Self>> {
        match &named(&field.attrs, "view_row")[..] {
            [] => Ok(None),
            [only] => only.parse_args().map(Some).or_else(|_| refuse(only, USAGE)),
            [.., last] => refuse(last, USAGE),
        }
    }

    /// Reads one of several options. `None` if it is no choice.
    pub(super) fn of_option(option: &ParseNestedMeta<'_>) -> Result<Option<Self>> {
        Self::beginning_with(&option.path.require_ident()?.to_string(), option.input)
    }

    fn beginning_with(word: &str, rest: ParseStream<'_>) -> Result<Option<Self>> {
        Ok(match word {
            "text" => Some(Self::Text),
            "json" => Some(Self::Json),
            "decimal" => Some(Self::Decimal),
            "as" => {
                rest.parse::<Token![=]>()?;
                Some(Self::As(rest.parse()?))
            }
            _ => None,
        })
    }

    /// Takes the `Field` that the field would have without the choice.
    pub(super) fn apply(&self, field: &TokenStream) -> TokenStream {
        match self {
            Self::Text => quote!(#field.as_text()),
            Self::Json => quote!(#field.as_json()),
            Self::Decimal => quote!(#field.as_decimal()),
            Self::As(ty) => {
                quote_spanned!(at(ty)=> <::flock_actix::__private::views::FieldOf<#ty>>::FIELD.chosen())
            }
        }
    }
}

impl Parse for ColumnChoice {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let word = Ident::parse_any(input)?;
        Self::beginning_with(&word.to_string(), input)?.map_or_else(|| refuse(word, USAGE), Ok)
    }
}

impl ToTokens for ColumnChoice {
    fn to_tokens(&self, tokens: &mut TokenStream) {
        tokens.extend(match self {
            Self::Text => quote!(text),
            Self::Json => quote!(json),
            Self::Decimal => quote!(decimal),
            Self::As(ty) => quote!(as = #ty),
        });
    }
}
