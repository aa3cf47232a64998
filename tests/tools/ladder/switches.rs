//! Puts all patches into one tree, each behind a switch. The ladder and tidy share this file.
//!
//! A function that a patch changes gets the patched body beside its own, and [`VARIABLE`] chooses
//! between them at run time. One build therefore serves every patch.

use std::collections::BTreeMap;
use std::ops::Range;

use syn::visit::{self, Visit};

use super::patch;

/// The environment variable that names the enabled patch.
pub(crate) const VARIABLE: &str = "PLANTED_PATCH";

/// Returns the new text of each file that a patch changes. A patch is given by its name and its
/// text, and `read` gives a file's old text.
pub(crate) fn plant<'a>(
    patches: impl IntoIterator<Item = (&'a str, &'a str)>,
    read: impl Fn(&str) -> Option<String>,
) -> Result<BTreeMap<&'a str, String>, String> {
    let mut versions: BTreeMap<&str, Vec<(&str, String)>> = BTreeMap::new();
    for (name, text) in patches {
        for (path, new) in patch::apply(text, &read).map_err(|why| format!("{name}: {why}"))? {
            versions.entry(path).or_default().push((name, new));
        }
    }
    let merged = versions.iter().map(|(path, versions)| {
        let old = read(path).unwrap_or_default();
        Ok((*path, merge(&old, versions).map_err(|why| format!("{why} in {path}"))?))
    });
    merged.collect()
}

fn merge(old: &str, versions: &[(&str, String)]) -> Result<String, String> {
    let (frame, bodies) = split(old).map_err(|error| error.to_string())?;
    let mut branches = vec![String::new(); bodies.len()];
    for (name, new) in versions {
        let (new_frame, new_bodies) = split(new).map_err(|error| format!("{name}: {error}"))?;
        if new_frame != frame {
            return Err(format!(
                "{name}: change only the bodies of functions that are neither `const` nor `-> impl`"
            ));
        }
        for (at, body) in new_bodies.iter().enumerate().filter(|(at, it)| **it != bodies[*at]) {
            branches[at] += &format!("if {} {body} else ", switch(name));
        }
    }
    let mut text = frame[0].to_owned();
    for ((body, branches), after) in bodies.iter().zip(branches).zip(&frame[1..]) {
        if branches.is_empty() {
            text.extend([*body, after]);
        } else {
            // A patch may leave a variable unused.
            text.extend(["{ #![allow(warnings)] ", &branches, body, " }", after]);
        }
    }
    Ok(text)
}

/// Returns an expression that is true in a process whose patch has this name.
fn switch(name: &str) -> String {
    let cell = "::std::sync::LazyLock";
    let is_on = format!("::std::env::var_os({VARIABLE:?}).is_some_and(|it| it == {name:?})");
    format!("{{ static IS_ON: {cell}<bool> = {cell}::new(|| {is_on}); *IS_ON }}")
}

/// Returns the text before, between and after the bodies that can have a switch, and those bodies.
fn split(text: &str) -> syn::Result<(Vec<&str>, Vec<&str>)> {
    let mut found = Bodies::default();
    found.visit_file(&syn::parse_file(text)?);
    let (mut frame, mut bodies, mut end) = (Vec::new(), Vec::new(), 0);
    for range in found.ranges {
        frame.push(&text[end..range.start]);
        end = range.end;
        bodies.push(&text[range]);
    }
    frame.push(&text[end..]);
    Ok((frame, bodies))
}

#[derive(Default)]
struct Bodies {
    ranges: Vec<Range<usize>>,
    /// Whether the next block is the body of a function that can have a switch. A `const fn` cannot
    /// read one, and two bodies that return `impl Trait` would have two types.
    can_switch: bool,
}

impl Visit<'_> for Bodies {
    fn visit_signature(&mut self, signature: &syn::Signature) {
        self.can_switch = signature.constness.is_none();
        visit::visit_return_type(self, &signature.output);
    }

    fn visit_type_impl_trait(&mut self, _: &syn::TypeImplTrait) {
        self.can_switch = false;
    }

    /// Skips the values of constants.
    fn visit_expr(&mut self, _: &syn::Expr) {}

    fn visit_block(&mut self, body: &syn::Block) {
        if self.can_switch {
            self.ranges.push(body.brace_token.span.join().byte_range());
        }
    }
}
