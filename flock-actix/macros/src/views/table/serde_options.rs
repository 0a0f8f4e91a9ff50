//! Reads `#[serde(…)]` on a table or a field. serde's own derive reports the mistakes.

use syn::punctuated::Punctuated;
use syn::{Attribute, Expr, ExprLit, ExprPath, Lit, LitStr, Meta, Token};

use crate::syntax::named;

#[derive(Default)]
pub(in crate::views) struct SerdeOptions(Vec<Meta>);

impl SerdeOptions {
    pub(in crate::views) fn read(attributes: &[Attribute]) -> Self {
        let read = |attribute: &Attribute| {
            attribute.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated)
        };
        Self(named(attributes, "serde").iter().flat_map(read).flatten().collect())
    }

    pub(in crate::views) fn find(&self, word: &str) -> Option<&Meta> {
        self.0.iter().find(|option| option.path().is_ident(word))
    }

    pub(super) fn remove(&mut self, word: &str) {
        self.0.retain(|option| !option.path().is_ident(word));
    }

    pub(super) fn text(&self, word: &str) -> Option<&LitStr> {
        let mut value = &self.find(word)?.require_name_value().ok()?.value;
        // A text that has passed through `macro_rules!`.
        while let Expr::Group(group) = value {
            value = &group.expr;
        }
        match value {
            Expr::Lit(ExprLit { lit: Lit::Str(text), .. }) => Some(text),
            _ => None,
        }
    }

    pub(super) fn path(&self, word: &str) -> Option<ExprPath> {
        self.text(word)?.parse().ok()
    }

    /// Whether the field comes back from the store.
    pub(in crate::views) fn is_stored(&self) -> bool {
        ["skip", "skip_serializing", "skip_deserializing"]
            .iter()
            .all(|word| self.find(word).is_none())
    }

    /// The function that writes the field in place of its type's `Serialize`.
    pub(super) fn serializer(&self) -> Option<ExprPath> {
        let of_module = self.path("with").map(|module| syn::parse_quote!(#module::serialize));
        of_module.or_else(|| self.path("serialize_with"))
    }

    /// The same for `Deserialize`.
    pub(super) fn deserializer(&self) -> Option<ExprPath> {
        let of_module = self.path("with").map(|module| syn::parse_quote!(#module::deserialize));
        of_module.or_else(|| self.path("deserialize_with"))
    }

    /// The options of a field that its copy in a row has, too.
    pub(super) fn of_copy(&self) -> impl Iterator<Item = &Meta> {
        let functions = ["with", "serialize_with", "deserialize_with"];
        // Such a function may rely on the condition. Otherwise each row has all its fields.
        let has_function = functions.iter().any(|word| self.find(word).is_some());
        let condition = has_function.then_some("skip_serializing_if");
        let words = ["default", "rename"].into_iter().chain(functions).chain(condition);
        words.filter_map(|word| self.find(word))
    }
}
