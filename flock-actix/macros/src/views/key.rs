//! `#[derive(ViewKey)]`. Like `#[derive(Ord)]`, it compares discriminants first, and then fields in their order.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::ext::IdentExt;
use syn::{Data, DataEnum, DeriveInput, Fields, Result, parse_quote};

use crate::mistakes::refuse;
use crate::views::canonical_text;

/// A struct, or one variant of an enum.
struct StructOrVariant<'a> {
    path: TokenStream,
    /// The discriminant, as an `i128`.
    tag: Option<TokenStream>,
    fields: &'a Fields,
}

pub(crate) fn expand(item: TokenStream) -> Result<TokenStream> {
    let DeriveInput { ident, mut generics, data, .. } = syn::parse2(item)?;
    let (private, key) =
        (quote!(::flock_actix::__private::views), quote!(::flock_actix::views::ViewKey));
    let forms = match &data {
        Data::Struct(data) => {
            vec![StructOrVariant { path: quote!(Self), tag: None, fields: &data.fields }]
        }
        Data::Enum(data) if !data.variants.is_empty() => variants(data),
        _ => return refuse(ident, "a key is a struct, or an enum with a variant"),
    };
    let arms = forms.iter().map(|StructOrVariant { path, tag, fields }| {
        let (members, types, tag) =
            (fields.members(), fields.iter().map(|field| &field.ty), tag.iter());
        let names: Vec<_> =
            (0..fields.len()).map(|number| format_ident!("field_{number}")).collect();
        quote!(#path { #(#members: #names),* } => {
            #(<i128 as #key>::write_key(&#tag, _bytes);)*
            #(<#types as #key>::write_key(#names, _bytes);)*
        })
    });
    let shapes = forms.iter().map(|StructOrVariant { path, tag, fields }| {
        let (members, types, tag) =
            (fields.members(), fields.iter().map(|field| &field.ty), tag.iter());
        let names = canonical_text(&quote!(#path #(#members)*));
        quote!(#private::shape(#names, &[#(#tag as u64,)* #(<#types as #key>::SHAPE),*]))
    });
    let column = column(&data, &private, &key).map(|(kind, cell)| {
        quote! {
            const COLUMN: #private::ColumnType = #kind;

            fn cell(&self) -> #private::Cell<'_> {
                #cell
            }
        }
    });
    let somes = somes(&data, &key);
    generics.type_params_mut().for_each(|parameter| parameter.bounds.push(parse_quote!(#key)));
    let (parameters, arguments, bounds) = generics.split_for_impl();
    Ok(quote! {
        impl #parameters #key for #ident #arguments #bounds {
            const SHAPE: u64 = #private::shape("derived", &[#(#shapes),*]);

            fn write_key(&self, _bytes: &mut ::std::vec::Vec<u8>) {
                match self { #(#arms)* }
            }

            #somes
            #column
        }
    })
}

fn variants(data: &DataEnum) -> Vec<StructOrVariant<'_>> {
    let (mut base, mut offset, mut forms) = (quote!(0), 0i128, Vec::new());
    for syn::Variant { ident, fields, discriminant, .. } in &data.variants {
        if let Some((_, value)) = discriminant {
            (base, offset) = (quote!(#value), 0);
        }
        let tag = if is_plain(data) {
            quote!((Self::#ident as i128))
        } else {
            quote!(((#base) as i128 + #offset))
        };
        forms.push(StructOrVariant { path: quote!(Self::#ident), tag: Some(tag), fields });
        offset += 1;
    }
    forms
}

fn is_plain(data: &DataEnum) -> bool {
    data.variants.iter().all(|variant| matches!(variant.fields, Fields::Unit))
}

/// `write_somes` for a struct, whose key begins with that of its first field.
fn somes(data: &Data, key: &TokenStream) -> Option<TokenStream> {
    let Data::Struct(syn::DataStruct { fields, .. }) = data else { return None };
    let member = fields.members().next()?;
    let ty = &fields.iter().next()?.ty;
    Some(quote! {
        fn write_somes(&self, _bytes: &mut ::std::vec::Vec<u8>) {
            <#ty as #key>::write_somes(&self.#member, _bytes);
        }
    })
}

/// The type and the value of the key's column in SQL, unless that is JSON.
fn column(
    data: &Data,
    private: &TokenStream,
    key: &TokenStream,
) -> Option<(TokenStream, TokenStream)> {
    match data {
        Data::Struct(syn::DataStruct { fields: Fields::Unnamed(fields), .. })
            if fields.unnamed.len() == 1 =>
        {
            let inner = &fields.unnamed.first()?.ty;
            Some((quote!(<#inner as #key>::COLUMN), quote!(<#inner as #key>::cell(&self.0))))
        }
        Data::Enum(data) if is_plain(data) => {
            let variants = data.variants.iter().map(|variant| &variant.ident);
            let names = variants.clone().map(|ident| ident.unraw().to_string());
            let name = quote!(match self { #(Self::#variants => #names),* });
            Some((
                quote!(#private::ColumnType::Text),
                quote!(#private::Cell::Text(::std::borrow::Cow::Borrowed(#name))),
            ))
        }
        _ => None,
    }
}
