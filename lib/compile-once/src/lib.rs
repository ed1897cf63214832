//! Compiles an `async fn` in the crate that defines it.
//!
//! Rust compiles the body of an `async fn`, and of all that it awaits, again in each crate that awaits it, at that crate's
//! optimisation level. A function that returns a boxed future ends this chain.

#![forbid(unsafe_code)]
#![deny(unreachable_pub)]

use proc_macro::TokenStream;
use quote::{ToTokens, format_ident, quote};
use syn::{
    FnArg, Ident, ItemFn, Lifetime, ParenthesizedGenericArguments, Pat, Receiver, ReturnType, Signature,
    TypeReference, Visibility, parse_macro_input, parse_quote, visit_mut::VisitMut,
};

/// Moves the body of an `async fn` behind a boxed future, and keeps its signature.
///
/// Use it for large functions that other crates await. Each call allocates, so never use it per row. The function must not be
/// generic, its future must be `Send`, and its result must not borrow from its arguments.
#[proc_macro_attribute]
pub fn compile_once(_arguments: TokenStream, function: TokenStream) -> TokenStream {
    expand(parse_macro_input!(function)).unwrap_or_else(|error| error.into_compile_error().into())
}

/// Produces three functions: the declared one awaits `NAME_boxed`, which boxes the future of `NAME_body`.
fn expand(mut body: ItemFn) -> syn::Result<TokenStream> {
    let mut signature = body.sig.clone();
    if signature.asyncness.is_none() || !signature.generics.params.is_empty() {
        return Err(syn::Error::new_spanned(signature, "#[compile_once] needs an async fn without generics"));
    }
    let arguments = Vec::from_iter(signature.inputs.iter_mut().enumerate().map(plain_name));
    let boxed = boxed_signature(signature.clone());
    let attributes = std::mem::take(&mut body.attrs);
    let visibility = std::mem::replace(&mut body.vis, Visibility::Inherited);
    body.sig.ident = format_ident!("{}_body", signature.ident);

    // An attribute cannot see an enclosing `impl`. Functions that do not need one are nested, which works everywhere.
    let needs_impl = signature.receiver().is_some() || body.to_token_stream().to_string().contains("Self");
    let owner = needs_impl.then(|| quote!(Self::));
    let (boxed_name, body_name) = (&boxed.ident, &body.sig.ident);
    let private = quote! {
        #[inline(never)]
        #boxed { ::std::boxed::Box::pin(#owner #body_name(#(#arguments),*)) }
        #body
    };
    let (beside, nested) = if needs_impl { (Some(private), None) } else { (None, Some(private)) };
    Ok(TokenStream::from(quote! {
        #(#attributes)*
        #visibility #signature {
            #nested
            #owner #boxed_name(#(#arguments),*).await
        }
        #beside
    }))
}

/// Reduces a parameter to a name, and returns it. Only the body needs its `mut` or its pattern.
fn plain_name((position, parameter): (usize, &mut FnArg)) -> Ident {
    match parameter {
        FnArg::Receiver(receiver) => {
            receiver.mutability = None;
            receiver.self_token.into()
        }
        FnArg::Typed(typed) => {
            let name = match &*typed.pat {
                Pat::Ident(binding) => binding.ident.clone(),
                _ => format_ident!("argument_{position}"),
            };
            *typed.pat = parse_quote!(#name);
            name
        }
    }
}

fn boxed_signature(mut signature: Signature) -> Signature {
    signature.inputs.iter_mut().for_each(|parameter| OutliveFuture.visit_fn_arg_mut(parameter));
    let output = match &signature.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => quote!(#output),
    };
    Signature {
        asyncness: None,
        ident: format_ident!("{}_boxed", signature.ident),
        generics: parse_quote!(<'future>),
        output: parse_quote!(-> ::std::pin::Pin<Box<dyn Future<Output = #output> + Send + 'future>>),
        ..signature
    }
}

/// Gives the outermost elided lifetimes the name `'future`. Those behind a reference then outlive it too.
///
/// Bounds such as `'a: 'future` would turn off the compiler's cache of proofs, and proving DataFusion's types `Send` is slow.
struct OutliveFuture;

impl VisitMut for OutliveFuture {
    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = parse_quote!('future);
        }
    }

    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        self.visit_lifetime_mut(reference.lifetime.get_or_insert_with(|| parse_quote!('_)));
    }

    fn visit_receiver_mut(&mut self, receiver: &mut Receiver) {
        match &mut receiver.kind {
            syn::ReceiverKind::Reference(_, lifetime, _) => {
                self.visit_lifetime_mut(lifetime.get_or_insert_with(|| parse_quote!('_)))
            }
            syn::ReceiverKind::Typed(_, ty) => self.visit_type_mut(ty),
            _ => {}
        }
    }

    /// The lifetimes in `dyn Fn(&T)` belong to that type.
    fn visit_parenthesized_generic_arguments_mut(&mut self, _: &mut ParenthesizedGenericArguments) {}
}
