//! `#[async_trait]`, in a form that compiles several times sooner.
//!
//! The library's macro gives each method bounds such as `'life0: 'async_trait`. Under such bounds rustc does not share its
//! proofs that a type is `Send`, so each method proves it again for all that its future holds: many seconds for
//! DataFusion's `Expr`. This one moves each future into an inherent method without bounds.
use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::{
    FnArg, GenericParam, ImplItem, ImplItemFn, ImplItemType, ItemImpl, Lifetime, Signature, Type, parse_macro_input,
    parse_quote,
    visit_mut::{self, VisitMut},
};

/// Replaces `async_trait::async_trait`, on which the calling crate must depend. Signatures stay the same.
///
/// Use the library's own on an `impl` for a type of another crate, or with an argument that is invariant in an elided
/// lifetime, such as `&mut Formatter<'_>`.
#[proc_macro_attribute]
pub fn async_trait(options: TokenStream, item: TokenStream) -> TokenStream {
    let options = parse_macro_input!(options as proc_macro2::TokenStream);
    let mut attributed: TokenStream =
        quote!(#[::async_trait::async_trait(#options)] #[::ancho_macros::move_futures]).into();
    attributed.extend(item);
    attributed
}

/// The second step of [`macro@async_trait`], on the library's output.
#[proc_macro_attribute]
pub fn move_futures(_: TokenStream, item: TokenStream) -> TokenStream {
    let unchanged = item.clone();
    let syn::Item::Impl(mut block) = parse_macro_input!(item) else { return unchanged };
    let moved = move_methods(&mut block);
    let ItemImpl { attrs, generics, self_ty, .. } = &block;
    let bounds = &generics.where_clause;
    quote!(#block #(#attrs)* impl #generics #self_ty #bounds { #(#moved)* }).into()
}

/// Gives the inherent methods, and leaves calls of them in `block`.
fn move_methods(block: &mut ItemImpl) -> Vec<ImplItemFn> {
    let Some(name) = block.trait_.as_ref().and_then(|(path, _)| path.segments.last()) else { return Vec::new() };
    let prefix = name.ident.to_string().to_lowercase();
    let associated = |item: &ImplItem| if let ImplItem::Type(item) = item { Some(item.clone()) } else { None };
    let mut inherent = Inherent { associated: block.items.iter().filter_map(associated).collect() };
    let mut moved = Vec::new();
    for item in &mut block.items {
        if let ImplItem::Fn(method) = item
            && has_only_generated_parameters(&method.sig)
        {
            let mut target = method.clone();
            target.sig.ident = format_ident!("{prefix}_{}_future", method.sig.ident);
            target.sig.generics = parse_quote!(<'async_trait>);
            inherent.visit_impl_item_fn_mut(&mut target);
            forward(method, &target.sig.ident);
            moved.push(target);
        }
    }
    moved
}

/// Whether the method was `async`, and not generic.
fn has_only_generated_parameters(signature: &Signature) -> bool {
    let generated = |parameter: &_| matches!(parameter, GenericParam::Lifetime(one) if is_generated(&one.lifetime));
    !signature.generics.params.is_empty() && signature.generics.params.iter().all(generated)
}

fn is_generated(lifetime: &Lifetime) -> bool {
    let name = lifetime.ident.to_string();
    name == "async_trait" || name.strip_prefix("life").is_some_and(|number| number.parse::<u32>().is_ok())
}

fn forward(method: &mut ImplItemFn, target: &syn::Ident) {
    let mut arguments = Vec::new();
    for (position, input) in method.sig.inputs.iter_mut().enumerate() {
        arguments.push(match input {
            FnArg::Receiver(receiver) => receiver.self_token.into(),
            FnArg::Typed(typed) => {
                let name = format_ident!("argument{position}");
                *typed.pat = parse_quote!(#name);
                name
            }
        });
    }
    method.block = parse_quote!({ Self::#target(#(#arguments),*) });
}

/// Adapts a method to an inherent `impl`: one lifetime for all arguments, and no associated types.
struct Inherent {
    associated: Vec<ImplItemType>,
}

impl VisitMut for Inherent {
    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if is_generated(lifetime) {
            *lifetime = parse_quote!('async_trait);
        }
    }

    fn visit_type_mut(&mut self, written: &mut Type) {
        if let Type::Path(path) = written
            && let [first, second] = Vec::from_iter(&path.path.segments)[..]
            && first.ident == "Self"
            && let Some(associated) = self.associated.iter().find(|item| item.ident == second.ident)
        {
            *written = associated.ty.clone();
        }
        visit_mut::visit_type_mut(self, written);
    }

    // An item inside the body has its own `Self` and lifetimes.
    fn visit_item_mut(&mut self, _: &mut syn::Item) {}
}
