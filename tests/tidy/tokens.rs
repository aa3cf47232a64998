//! The names, constants, functions and `let`s of tuples among a file's tokens.
//!
//! A syntax tree leaves the input of a macro unparsed. Tokens cover it like any other code.

use proc_macro2::{Delimiter, LineColumn, TokenStream, TokenTree};
use syn::Lit;

/// An identifier or a path. `use a::{b, c}` gives the names `a::b` and `a::c`.
pub(super) struct Name {
    pub(super) at: LineColumn,
    /// A leading `super` is replaced by the path that it stands for.
    pub(super) segments: Vec<String>,
    /// Whether the path was written with `super`.
    pub(super) is_relative: bool,
    /// The previous token; `#[` at the start of an attribute.
    pub(super) before: String,
    /// The next token, past any `::<…>`. Arguments are `(`, or `()` if there are none.
    pub(super) after: String,
}

impl Name {
    pub(super) fn is_called(&self) -> bool {
        self.after.starts_with('(')
    }
}

/// The value of a literal, or of a shift or power such as `1 << 8`.
pub(super) enum Constant {
    Text(String),
    Number(u128),
}

#[derive(Default)]
pub(super) struct Tokens {
    pub(super) names: Vec<Name>,
    pub(super) constants: Vec<(LineColumn, Constant)>,
    /// The functions with a body, as (position, name, number of lines).
    pub(super) functions: Vec<(LineColumn, String, usize)>,
    /// The statements of the form `let (…) = (…);`.
    pub(super) tuple_lets: Vec<LineColumn>,
}

impl Tokens {
    /// Adds the tokens of a file or of one pair of brackets. `stem` is the path before the braces
    /// of a `use`, and `opening` stands for the token before the first.
    pub(super) fn scan(
        &mut self,
        of: TokenStream,
        module: &[String],
        stem: &[&str],
        opening: &str,
    ) {
        let trees: Vec<TokenTree> = of.into_iter().collect();
        let spelled: Vec<String> = trees.iter().map(spell).collect();
        let words: Vec<&str> = spelled.iter().map(String::as_str).collect();
        let mut next = 0;
        while let Some(tree) = trees.get(next) {
            let (earlier, word) = (&words[..next], words[next]);
            let before = earlier.last().copied().unwrap_or(opening);
            next += 1;
            if let TokenTree::Group(group) = tree {
                match (earlier, word) {
                    // `pub(super)` imports nothing.
                    ([.., "pub"], "(") => {}
                    ([.., "mod", name], "{") => {
                        let inner = [module, &[(*name).to_owned()]].concat();
                        self.scan(group.stream(), &inner, &[], word);
                    }
                    ([.., "#"], "[") => self.scan(group.stream(), module, &[], "#["),
                    _ => self.scan(group.stream(), module, &[], word),
                }
            } else if let TokenTree::Literal(literal) = tree
                && earlier != ["doc", "="]
                && let Some(value) = constant(Lit::new(literal.clone()), earlier, &trees[next..])
            {
                self.constants.push((literal.span().start(), value));
            } else if let TokenTree::Ident(ident) = tree {
                let at = ident.span().start();
                if word == "fn" {
                    self.add_function(at, &trees[next..], &words[next..]);
                } else if word == "let" && is_tuple_let(&words[next..]) {
                    self.tuple_lets.push(at);
                }
                let mut path = if matches!(before, "use" | ",") { stem.to_vec() } else { vec![] };
                path.push(word);
                while let [":", ":", segment, ..] = words[next..]
                    && (segment == "*" || matches!(trees[next + 2], TokenTree::Ident(_)))
                {
                    path.push(segment);
                    next += 3;
                }
                if let [":", ":", "{", ..] = words[next..]
                    && let TokenTree::Group(group) = &trees[next + 2]
                {
                    self.scan(group.stream(), module, &path, "use");
                    next += 3;
                } else {
                    self.add_name(at, &path, module, before, &words[next..]);
                }
            }
        }
    }

    fn add_name(
        &mut self,
        at: LineColumn,
        path: &[&str],
        module: &[String],
        before: &str,
        rest: &[&str],
    ) {
        let climbs = path.iter().take_while(|segment| **segment == "super").count();
        let kept = if climbs == 0 { 0 } else { module.len().saturating_sub(climbs).max(1) };
        let mut segments = module[..kept].to_vec();
        segments.extend(path[climbs..].iter().map(|segment| (*segment).to_owned()));
        let after = match rest {
            [":", ":", "<", ..] => rest.iter().find(|word| word.starts_with('(')),
            _ => rest.first(),
        };
        let (before, after) = (before.to_owned(), after.copied().unwrap_or_default().to_owned());
        self.names.push(Name { at, segments, is_relative: climbs > 0, before, after });
    }

    /// Takes the tokens after `fn`.
    fn add_function(&mut self, at: LineColumn, trees: &[TokenTree], words: &[&str]) {
        if let Some(end) = words.iter().position(|word| matches!(*word, "{" | ";"))
            && words[end] == "{"
            && !words[0].starts_with('(')
        {
            let lines = trees[end].span().end().line - at.line + 1;
            self.functions.push((at, words[0].to_owned(), lines));
        }
    }
}

/// Takes the words after `let`.
fn is_tuple_let(words: &[&str]) -> bool {
    matches!(words, ["(", "=", "(", ";", ..] | ["(", ":", "(", "=", "(", ";", ..])
}

/// Evaluates a literal between these tokens. A shift of an unknown value counts as a shift of 1.
fn constant(literal: Lit, earlier: &[&str], later: &[TokenTree]) -> Option<Constant> {
    let number = |word: &str| syn::parse_str::<syn::LitInt>(word).ok()?.base10_parse::<u128>().ok();
    let text = if let Lit::Int(literal) = literal {
        let value: u128 = literal.base10_parse().ok()?;
        let value = match (earlier, later) {
            ([.., base, "<", "<"], _) => {
                number(base).unwrap_or(1).checked_shl(value.try_into().ok()?)?
            }
            (_, [_, TokenTree::Ident(method), TokenTree::Group(exponent), ..])
                if method == "pow" =>
            {
                value.checked_pow(number(&exponent.stream().to_string())?.try_into().ok()?)?
            }
            _ => value,
        };
        return Some(Constant::Number(value));
    } else if let Lit::Str(text) = literal {
        text.value()
    } else if let Lit::ByteStr(bytes) = literal {
        String::from_utf8_lossy(&bytes.value()).into_owned()
    } else if let Lit::Char(letter) = literal {
        letter.value().to_string()
    } else {
        return None;
    };
    Some(Constant::Text(text))
}

/// Returns a token's text, or a group's opening bracket.
fn spell(tree: &TokenTree) -> String {
    let TokenTree::Group(group) = tree else { return tree.to_string() };
    let bracket = match group.delimiter() {
        Delimiter::Parenthesis if group.stream().is_empty() => "()",
        Delimiter::Parenthesis | Delimiter::None => "(",
        Delimiter::Brace => "{",
        Delimiter::Bracket => "[",
    };
    bracket.to_owned()
}
