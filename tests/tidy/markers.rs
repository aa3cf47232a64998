//! Markers, flag bits and packing stay inside the module of the positional formats.
//!
//! Elsewhere a type says what it holds: a new meaning is a new variant or field.

use super::boundary::POSITIONAL;
use super::project::{PRODUCT, sources};
use super::tokens::{Constant, Name};
use super::{Source, enforce, finds};

/// The bits that mark a number of the positional formats.
const FLAGS: [u128; 2] = [1 << 61, 1 << 62];
/// The first characters of their markers and separators.
const MARKERS: [char; 2] = ['\0', '\u{100}'];
/// The functions that hide a value in a field, or take it out.
const PACKING: [&str; 4] = ["pack", "unpack", "marked", "unmarked"];

/// Texts that only look like markers, as (file, text, reason).
const INNOCENT: [(&str, &str, &str); 4] = [
    ("src/cli/item/sheet/encoding.rs", "\0", "recognises a file that is not text"),
    ("src/cli/json.rs", "\0", "recognises a file that is not UTF-8"),
    ("src/server/config/rule.rs", "\0", "refuses a value that contains NUL"),
    ("src/ledger/command/manual_transfer.rs", "\0move/", "separates keys, in memory only"),
];

fn disguises(file: &Source) -> Vec<String> {
    if file.is_in(&[POSITIONAL]) {
        return Vec::new();
    }
    let is_innocent = |text| INNOCENT.iter().any(|it| it.0 == file.path && it.1 == text);
    let constants = file.tokens.constants.iter().filter(|(_, constant)| match constant {
        Constant::Number(number) => FLAGS.contains(number),
        Constant::Text(text) => text.starts_with(MARKERS) && !is_innocent(text),
    });
    // A variable or field may have such a name.
    let is_function = |it: &&Name| it.is_called() || it.before == "fn" || it.segments.len() > 1;
    let functions = PACKING.into_iter().flat_map(|name| file.mentions(name)).filter(is_function);
    let found = constants.map(|(at, _)| *at).chain(functions.map(|name| name.at));
    let advice =
        format!("markers, flag bits and packing belong in {POSITIONAL}; add a variant or field");
    found.filter(|at| file.is_shipped(*at)).map(|at| file.fault(at, &advice)).collect()
}

#[test]
fn markers_flag_bits_and_packing_stay_in_the_positional_formats() {
    enforce(disguises, PRODUCT);
}

#[test]
fn every_innocent_text_still_exists() {
    for (path, text, _) in INNOCENT {
        let mut constants = sources(&[path])[0].tokens.constants.iter();
        let exists = constants.any(|(_, it)| matches!(it, Constant::Text(found) if found == text));
        assert!(exists, "{path} has no {text:?}; remove it from INNOCENT");
    }
}

#[test]
fn disguise_is_noticed() {
    for (code, count) in [
        (r#"("\0envelope", "\x00a", "\u{0}", b"\0a", '\0', format!("\0{a}"))"#, 6),
        (r"('\u{100}', 'Ā')", 2),
        ("(1 << 61, 1_u64 << 62, 2 << 60, u64::from(a) << 62, 2_u64.pow(62))", 5),
        ("(0x4000_0000_0000_0000, 2_305_843_009_213_693_952_u64)", 2),
        ("(pack(a), a.unmarked(), unpack::<A>(a), a.map(fields::marked))", 4),
        ("{ fn unpack<T>() {} }", 1),
        (r#"("keys\0", r"\0", 1 << 60, 62, self.marked, "unpack(a)")"#, 0),
    ] {
        let text = format!("fn f() {{ {code} }}");
        finds(disguises, "src/server/shard/gate.rs", &text, count);
        finds(disguises, "src/server/shard/gate.rs", &format!("#[cfg(test)] {text}"), 0);
        finds(disguises, &format!("{POSITIONAL}envelope.rs"), &text, 0);
    }
    finds(disguises, "src/cli/json.rs", r#"fn f() { ('\0', "\0marker") }"#, 1);
}
