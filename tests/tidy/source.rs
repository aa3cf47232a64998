//! A Rust file as the rules see it: the items that `syn` finds, and the parts that are only tests.
//!
//! Syntax trees cannot cross threads, so a [`Source`] keeps only plain data.

use std::mem;
use std::ops::Range;

use proc_macro2::{Ident, LineColumn, TokenStream, TokenTree};
use syn::punctuated::Punctuated;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{ImplItem, Item, Meta, ReceiverKind, Token, Type, Visibility};

use super::project::CRATES;
use super::tokens::{Name, Tokens};

/// Macros that define a type for each capitalised name at the top level of their input.
const TYPE_MACROS: [&str; 3] = ["keys", "keyword_enum", "number"];

/// One file of the project.
#[derive(Default)]
pub(super) struct Source {
    /// The path from the root, with `/`.
    pub(super) path: String,
    pub(super) text: String,
    /// The folder of the file's crate in the product.
    pub(super) root: &'static str,
    /// The module's path, which begins with `crate` in the product.
    pub(super) module: Vec<String>,
    pub(super) tokens: Tokens,
    /// The shipped types of the file's modules. Associated and local types are left out.
    pub(super) types: Vec<(LineColumn, String)>,
    /// The shipped `&self` methods that other crates can call, as (position, type, method).
    pub(super) getters: Vec<(LineColumn, String, String)>,
    /// Whether the whole file is test code.
    pub(super) is_test: bool,
    /// The parts under `#[cfg(test)]`.
    pub(super) test_parts: Vec<Range<LineColumn>>,
    /// The modules that the file declares under `#[cfg(test)]`.
    pub(super) test_modules: Vec<Vec<String>>,
}

impl Source {
    pub(super) fn new(path: &str, text: &str) -> Source {
        let root = CRATES.into_iter().find(|root| path.starts_with(root));
        let stem = root.map_or(path.to_owned(), |root| path.replacen(root, "crate/", 1));
        let stem = stem.trim_end_matches(".rs");
        let stem = ["/mod", "/lib", "/main"].iter().fold(stem, |it, end| it.trim_end_matches(end));
        let module: Vec<String> = stem.split('/').map(str::to_owned).collect();
        let is_test = module.iter().any(|name| name == "tests");
        let root = root.unwrap_or_default();
        let mut file = Source {
            path: path.to_owned(),
            text: text.to_owned(),
            root,
            is_test,
            ..Source::default()
        };
        let stream: TokenStream = text.parse().unwrap_or_else(|error| panic!("{path}: {error}"));
        if !is_test {
            let tree: syn::File =
                syn::parse2(stream.clone()).unwrap_or_else(|error| panic!("{path}: {error}"));
            TestParts { found: &mut file.test_parts, is_test: false }.visit_file(&tree);
            file.add_items(&tree.items, &module);
        }
        file.tokens.scan(stream, &module, &[], "");
        Source { module, ..file }
    }

    pub(super) fn is_in(&self, places: &[&str]) -> bool {
        places.iter().any(|place| self.path.starts_with(place))
    }

    pub(super) fn is_shipped(&self, at: LineColumn) -> bool {
        !self.is_test && !self.test_parts.iter().any(|part| part.contains(&at))
    }

    /// Returns the names that contain these segments, such as `HashMap::new`, in tests too.
    pub(super) fn mentions<'a>(&'a self, path: &'a str) -> impl Iterator<Item = &'a Name> {
        let wanted: Vec<&str> = path.split("::").collect();
        // Searching the text first spares most files the slower search.
        let names = if self.text.contains(wanted[0]) { &self.tokens.names[..] } else { &[] };
        names.iter().filter(move |name| name.segments.windows(wanted.len()).any(|it| it == wanted))
    }

    /// Returns the [mentions](Source::mentions) outside tests.
    pub(super) fn uses<'a>(&'a self, path: &'a str) -> impl Iterator<Item = &'a Name> {
        self.mentions(path).filter(|name| self.is_shipped(name.at))
    }

    /// Returns the paths that begin with `crate` or `super`, in tests too.
    pub(super) fn imports(&self) -> impl Iterator<Item = &Name> {
        self.tokens.names.iter().filter(|name| name.segments[0] == "crate")
    }

    pub(super) fn fault(&self, at: LineColumn, advice: &str) -> String {
        format!("{}:{}: {advice}", self.path, at.line)
    }

    fn add_items(&mut self, items: &[Item], module: &[String]) {
        for item in items {
            if let Item::Struct(syn::ItemStruct { ident, .. })
            | Item::Enum(syn::ItemEnum { ident, .. })
            | Item::Trait(syn::ItemTrait { ident, .. })
            | Item::Type(syn::ItemType { ident, .. }) = item
            {
                self.add_type(ident);
            } else if let Item::Impl(block) = item {
                self.add_getters(block);
            } else if let Item::Macro(call) = item {
                self.add_macro(&call.mac, module);
            } else if let Item::Mod(inner) = item {
                let path = [module, &[inner.ident.to_string()]].concat();
                if !self.is_shipped(inner.ident.span().start()) {
                    self.test_modules.push(path);
                } else if let Some((_, items)) = &inner.content {
                    self.add_items(items, &path);
                }
            }
        }
    }

    fn add_type(&mut self, name: &Ident) {
        if self.is_shipped(name.span().start()) {
            self.types.push((name.span().start(), name.to_string()));
        }
    }

    fn add_macro(&mut self, call: &syn::Macro, module: &[String]) {
        if let Ok(body) = call.parse_body::<syn::File>() {
            self.add_items(&body.items, module);
        } else if TYPE_MACROS.iter().any(|name| call.path.is_ident(name)) {
            for token in call.tokens.clone() {
                if let TokenTree::Ident(name) = token
                    && name.to_string().starts_with(char::is_uppercase)
                {
                    self.add_type(&name);
                }
            }
        }
    }

    fn add_getters(&mut self, block: &syn::ItemImpl) {
        let Type::Path(owner) = &*block.self_ty else { return };
        let Some(owner) = owner.path.segments.last() else { return };
        for item in &block.items {
            let ImplItem::Fn(syn::ImplItemFn { vis, sig, .. }) = item else { continue };
            let receiver = sig.receiver().map(|receiver| &receiver.kind);
            let at = sig.ident.span().start();
            if matches!(vis, Visibility::Public(_))
                && matches!(receiver, Some(ReceiverKind::Reference(_, _, None)))
                && self.is_shipped(at)
            {
                self.getters.push((at, owner.ident.to_string(), sig.ident.to_string()));
            }
        }
    }
}

/// Collects the extent of each node that only a test build contains.
struct TestParts<'a> {
    found: &'a mut Vec<Range<LineColumn>>,
    /// Whether the innermost node has `#[cfg(test)]`.
    is_test: bool,
}

macro_rules! visit_nodes {
    ($($visit:ident: $node:ident),*) => {$(
        fn $visit(&mut self, node: &syn::$node) {
            let outer = mem::take(&mut self.is_test);
            visit::$visit(self, node);
            if mem::replace(&mut self.is_test, outer) {
                let span = node.span();
                self.found.push(span.start()..span.end());
            }
        }
    )*};
}

impl Visit<'_> for TestParts<'_> {
    visit_nodes! {
        visit_item: Item, visit_impl_item: ImplItem, visit_trait_item: TraitItem, visit_stmt: Stmt,
        visit_expr: Expr, visit_arm: Arm, visit_field: Field, visit_field_value: FieldValue,
        visit_field_pat: FieldPat, visit_variant: Variant, visit_fn_arg: FnArg
    }

    fn visit_attribute(&mut self, attribute: &syn::Attribute) {
        self.is_test |= attribute.path().is_ident("cfg") && requires_test(&attribute.meta);
    }
}

/// Returns whether a condition can hold only in a test build.
fn requires_test(condition: &Meta) -> bool {
    let Meta::List(list) = condition else { return condition.path().is_ident("test") };
    let parts = list.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated);
    (list.path.is_ident("cfg") || list.path.is_ident("all"))
        && parts.is_ok_and(|parts| parts.iter().any(requires_test))
}
