//! Reads and rewrites the user's types and attributes.

use proc_macro2::{Delimiter, Group, Span, TokenStream, TokenTree};
use quote::ToTokens;
use syn::ext::IdentExt;
use syn::spanned::Spanned;
use syn::{Attribute, Ident, PathSegment, Type};

/// The span for generated code whose errors belong to this piece of the user's code. Lints still
/// know it as a macro's output, and its variables can't collide with the user's.
pub(crate) fn at(code: &impl Spanned) -> Span {
    Span::mixed_site().located_at(code.span())
}

/// Removes the attributes of this name, and returns them.
pub(crate) fn take(attributes: &mut Vec<Attribute>, name: &str) -> Vec<Attribute> {
    attributes.extract_if(.., |attribute| attribute.path().is_ident(name)).collect()
}

/// Returns copies of the attributes of this name.
pub(crate) fn named(attributes: &[Attribute], name: &str) -> Vec<Attribute> {
    attributes.iter().filter(|attribute| attribute.path().is_ident(name)).cloned().collect()
}

/// `Due<u8>` for `flock_actix::reminders::Due<u8>`.
pub(crate) fn last_segment(ty: &Type) -> Option<&PathSegment> {
    match ty {
        Type::Path(path) => path.path.segments.last(),
        // A type that has passed through `macro_rules!`.
        Type::Group(group) => last_segment(&group.elem),
        _ => None,
    }
}

/// Replaces `Self`, so that a type means the same outside its `impl`.
pub(crate) fn without_self(ty: &impl ToTokens, bird: &impl ToTokens) -> TokenStream {
    let replace = |token| match token {
        TokenTree::Ident(ident) if ident == "Self" => bird.to_token_stream(),
        TokenTree::Group(original) => {
            let mut group =
                Group::new(original.delimiter(), without_self(&original.stream(), bird));
            group.set_span(original.span());
            group.into_token_stream()
        }
        other => other.into(),
    };
    ty.to_token_stream().into_iter().map(replace).collect()
}

/// Whether a type has a reference, or a lifetime other than `'static`.
pub(crate) fn borrows(ty: &Type) -> bool {
    written(ty).replace("'static", "").contains(['&', '\''])
}

/// Whether a type has an `impl Trait`.
pub(crate) fn is_opaque(ty: &Type) -> bool {
    written(ty).contains("impl ")
}

/// The wire name that `bird!` gives a message of this type. Wire names are stored, so this must never
/// change.
pub(crate) fn wire_name(ty: &impl ToTokens) -> String {
    let mut text = written(ty);
    let path = text.split('<').next().unwrap_or_default();
    text.split_off(path.rfind([':', ' ']).map_or(0, |at| at + 1))
}

/// `AddCard` for `add_card`. This also makes wire names, and must never change.
pub(crate) fn upper_camel_case(name: &Ident) -> String {
    let capitalise = |word: &str| -> String {
        let mut letters = word.chars();
        letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
    };
    name.unraw().to_string().split('_').map(capitalise).collect()
}

/// A type as rustfmt writes it. The spaces of `to_string` depend on the compiler's version.
fn written(ty: &impl ToTokens) -> String {
    let mut text = String::new();
    for token in ty.to_token_stream() {
        let next = match token {
            TokenTree::Group(group) => {
                let inner = written(&group.stream());
                match group.delimiter() {
                    Delimiter::Parenthesis => format!("({inner})"),
                    Delimiter::Bracket => format!("[{inner}]"),
                    Delimiter::Brace => format!("{{ {inner} }}"),
                    Delimiter::None => inner,
                }
            }
            other => other.to_string(),
        };
        let are_words =
            text.ends_with(char::is_alphanumeric) && next.starts_with(char::is_alphanumeric);
        if are_words || text.ends_with([',', ';']) {
            text.push(' ');
        }
        text.push_str(&next);
    }
    text
}
