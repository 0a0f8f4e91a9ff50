//! `#[derive(Hatch)]`, which fills the fields of a bird.

use proc_macro2::{Span, TokenStream};
use quote::{quote, quote_spanned};
use syn::{Data, DeriveInput, Ident, LitStr, Result};

use crate::mistakes::{Mistakes, refuse, set_once};
use crate::syntax::{at, last_segment, named, without_self};

const OPTIONS: &str = "write `#[hatch(id)]`, `#[hatch(args)]`, `#[hatch(data)]`, \
                       `#[hatch(default)]`, `#[hatch(map = \"name\")]` or `#[hatch(log = \"name\")]`";

/// The limits of `Hatching::named_map`.
const MAX_MAPS: usize = 32;
const MAX_NAME_BYTES: usize = 64;

struct Field {
    ty: TokenStream,
    source: Source,
}

/// Where the value of a field comes from.
enum Source {
    /// The type's `FromHatching`.
    Type,
    Id,
    Args,
    Data,
    Default,
    Map(LitStr),
    Log(LitStr),
    /// Unknown, because of a mistake that is reported.
    Mistaken,
}

pub(crate) fn expand(item: TokenStream) -> Result<TokenStream> {
    let DeriveInput { ident: bird, generics, data, .. } = syn::parse2(item)?;
    let Data::Struct(data) = data else {
        return refuse(bird, "a bird is a struct; keep an enum in a field, as `Stored<TheEnum>`");
    };
    if !generics.params.is_empty() {
        return refuse(generics, "a species can't be generic; use concrete types in its fields");
    }
    let (mut fields, mut checks, mut mistakes) = (Vec::new(), Vec::new(), Mistakes::default());
    for field in &data.fields {
        let source = mistakes.note(Source::read(field, &fields)).unwrap_or(Source::Mistaken);
        let field = Field { ty: without_self(&field.ty, &bird), source };
        checks.push(field.check(&bird, &fields));
        fields.push(field);
    }
    let (members, values) = (data.fields.members(), fields.iter().map(Field::value));
    let stored = fields.iter().filter_map(Field::stored);
    let types = fields.iter().filter(|field| field.stored().is_some()).enumerate();
    let types = types.map(|(number, field)| field.implement_field_at(&bird, number));
    let are_plain = fields.iter().filter_map(Field::is_plain);
    let may_have_cells = fields.iter().filter_map(Field::may_have_cells);
    let needs = fields.iter().filter_map(|field| match field.source {
        Source::Map(_) => Some(quote!(NAMED_MAPS)),
        Source::Log(_) => Some(quote!(LOGS)),
        _ => None,
    });
    Ok(quote_spanned! {Span::mixed_site()=>
        #mistakes
        #[automatically_derived]
        impl ::flock_actix::Hatch for #bird {
            const FIELDS_NEED: ::flock_actix::store::Capabilities =
                ::flock_actix::store::Capabilities::NONE #(.with(::flock_actix::store::Capabilities::#needs))*;
            const FIELDS_STORE: &'static [::flock_actix::__private::StoredField] = {
                use ::flock_actix::__private::Otherwise as _;
                &[#(#stored),*]
            };
            const FIELDS_ARE_PLAIN: ::core::primitive::bool = {
                use ::flock_actix::__private::Otherwise as _;
                false #(|| #are_plain)*
            };
            const FIELDS_MAY_HAVE_CELLS: ::core::primitive::bool = {
                use ::flock_actix::__private::Otherwise as _;
                false #(|| #may_have_cells)*
            };

            fn fill(
                args: <Self as ::flock_actix::Bird>::Args,
                bird: &::flock_actix::Hatching,
            ) -> ::flock_actix::__private::anyhow::Result<Self> {
                ::core::result::Result::Ok(Self { #(#members: #values),* })
            }
        }
        #(#types)*
        #(#checks)*
    })
}

impl Source {
    fn read(field: &syn::Field, earlier: &[Field]) -> Result<Self> {
        let mut source = None;
        for attribute in named(&field.attrs, "hatch") {
            attribute.meta.require_list().or_else(|_| refuse(&attribute, OPTIONS))?;
            attribute.parse_nested_meta(|option| {
                let word = option.path.require_ident()?;
                let found = match (word.to_string().as_str(), option.value()) {
                    ("id", Err(_)) => Self::Id,
                    ("args", Err(_)) => Self::Args,
                    ("data", Err(_)) => Self::Data,
                    ("default", Err(_)) => Self::Default,
                    ("map", Ok(name)) => Self::map(name.parse()?, earlier)?,
                    ("log", Ok(name)) => Self::Log(checked_name(name.parse()?, "log")?),
                    _ => return refuse(word, format!("unknown option; {OPTIONS}")),
                };
                earlier.iter().try_for_each(|field| found.differs_from(&field.source, word))?;
                set_once(&mut source, found, word)
            })?;
        }
        if source.is_none()
            && last_segment(&field.ty).is_some_and(|segment| segment.ident == "StoredLog")
        {
            return refuse(
                &field.ty,
                "a log is stored under a name; add `#[hatch(log = \"name\")]`",
            );
        }
        Ok(source.unwrap_or(Self::Type))
    }

    fn map(name: LitStr, earlier: &[Field]) -> Result<Self> {
        let name = checked_name(name, "map")?;
        if earlier.iter().filter(|field| matches!(field.source, Self::Map(_))).count() >= MAX_MAPS {
            refuse(name, format!("a bird has up to {MAX_MAPS} named maps; merge some of them"))
        } else {
            Ok(Self::Map(name))
        }
    }

    fn differs_from(&self, earlier: &Self, word: &Ident) -> Result<()> {
        match (self, earlier) {
            (Self::Id | Self::Args, Self::Id | Self::Args) => {
                refuse(word, "another field already takes the id or arguments; keep one of the two")
            }
            (Self::Map(name), Self::Map(other)) if name.value() == other.value() => {
                refuse(name, "another map has this name; give each map its own")
            }
            (Self::Log(name), Self::Log(other)) if name.value() == other.value() => {
                refuse(name, "another log has this name; give each log its own")
            }
            _ => Ok(()),
        }
    }
}

fn checked_name(name: LitStr, kind: &str) -> Result<LitStr> {
    if (1..=MAX_NAME_BYTES).contains(&name.value().len()) {
        Ok(name)
    } else {
        refuse(name, format!("give the {kind} a name of 1 to {MAX_NAME_BYTES} bytes"))
    }
}

impl Field {
    fn value(&self) -> TokenStream {
        let (ty, span) = (&self.ty, at(&self.ty));
        match &self.source {
            Source::Type => {
                quote_spanned!(span=> <#ty as ::flock_actix::birds::FromHatching>::from_hatching(bird)?)
            }
            Source::Id | Source::Args => quote_spanned! {span=>
                <#ty as ::flock_actix::__private::HoldsArgs<<Self as ::flock_actix::Bird>::Args>>
                    ::hold(args)
            },
            Source::Data => {
                quote_spanned!(span=> <#ty as ::core::clone::Clone>::clone(bird.data::<#ty>()?))
            }
            Source::Default => quote_spanned!(span=> <#ty as ::core::default::Default>::default()),
            Source::Map(name) => quote_spanned!(span=> bird.named_map(#name)?),
            Source::Log(name) => quote_spanned!(span=> bird.log(#name)?),
            Source::Mistaken => quote!(::core::option::Option::None.unwrap()),
        }
    }

    /// The field's `StoredField`, if it may keep something in the store.
    fn stored(&self) -> Option<TokenStream> {
        let (ty, span) = (&self.ty, at(&self.ty));
        let (name, part) = match &self.source {
            Source::Type => (quote!(None), quote_spanned!(span=> STORED)),
            Source::Map(name) => (quote!(Some(#name)), quote_spanned!(span=> STORED)),
            Source::Log(name) => (quote!(Some(#name)), quote_spanned!(span=> LOG)),
            _ => return None,
        };
        Some(quote_spanned! {span=>
            (::core::option::Option::#name, <::flock_actix::__private::Probe<#ty>>::#part)
        })
    }

    /// Lets a table find the field's type, which may be less visible than the bird.
    fn implement_field_at(&self, bird: &Ident, number: usize) -> TokenStream {
        let ty = &self.ty;
        quote! {
            #[doc(hidden)]
            impl<__Field> ::flock_actix::__private::FieldAt<#number> for #bird
            where
                #ty: ::flock_actix::__private::Is<true, Type = __Field>,
            {
                type Type = __Field;
            }
        }
    }

    /// An expression for whether the field can change without being stored. `None` if it can't.
    fn is_plain(&self) -> Option<TokenStream> {
        let ty = &self.ty;
        match self.source {
            Source::Type => {
                Some(quote_spanned!(at(ty)=> <::flock_actix::__private::Probe<#ty>>::IS_PLAIN))
            }
            Source::Args | Source::Default => Some(quote!(true)),
            _ => None,
        }
    }

    /// Like [`Self::is_plain`], for a change through `&self`.
    fn may_have_cells(&self) -> Option<TokenStream> {
        let ty = &self.ty;
        let is_plain = self.is_plain()?;
        let probe = quote_spanned!(at(ty)=> <::flock_actix::__private::Probe<#ty>>);
        Some(quote!(#is_plain && !#probe::IS_COPY && !#probe::IS_WITHOUT_CELLS))
    }

    /// Checks that the bird can have this field beside the earlier ones.
    fn check(&self, bird: &Ident, earlier: &[Self]) -> TokenStream {
        let (part, earlier) = (self.part(), earlier.iter().map(Self::part));
        quote_spanned! {at(&self.ty)=>
            const _: () = {
                use ::flock_actix::__private::Otherwise as _;
                #part.check::<#bird>(&[#(#earlier),*]);
            };
        }
    }

    fn part(&self) -> TokenStream {
        let (ty, span) = (&self.ty, at(&self.ty));
        match self.source {
            Source::Type => quote_spanned!(span=> <::flock_actix::__private::Probe<#ty>>::PART),
            Source::Map(_) => quote_spanned!(span=> ::flock_actix::__private::Part::NamedMap),
            Source::Log(_) => quote_spanned!(span=> ::flock_actix::__private::Part::Log),
            _ => quote_spanned!(span=> ::flock_actix::__private::Part::Other),
        }
    }
}
