//! Limits on the sizes of files, lines and functions.

use super::project::{ALL, CLIENT};
use super::{Source, enforce, finds};

/// Lines of a file without its tests.
const FILE_LINES_MAX: usize = 600;
/// Characters of a line.
const COLUMNS_MAX: usize = 100;
/// Lines of a function.
const FUNCTION_LINES_MAX: usize = 100;

fn files_too_long(file: &Source) -> Vec<String> {
    let in_tests =
        |n: &usize| file.test_parts.iter().any(|it| (it.start.line..=it.end.line).contains(n));
    let lines = (1..=file.text.lines().count()).filter(|n| !in_tests(n)).count();
    if file.is_test || lines <= FILE_LINES_MAX {
        return Vec::new();
    }
    vec![format!("{}: {lines} lines without tests; split it by a noun of the domain", file.path)]
}

fn lines_too_wide(file: &Source) -> Vec<String> {
    let wide = |line: &&str| line.chars().count() > COLUMNS_MAX;
    let numbered = file.text.lines().zip(1..).filter(|(line, _)| wide(line));
    numbered.map(|(_, n)| format!("{}:{n}: wider than {COLUMNS_MAX} columns", file.path)).collect()
}

fn functions_too_long(file: &Source) -> Vec<String> {
    let long = file.tokens.functions.iter().filter(|(_, _, lines)| *lines > FUNCTION_LINES_MAX);
    let advice = |name, lines| format!("`{name}` has {lines} lines; give its steps names");
    long.map(|(at, name, lines)| file.fault(*at, &advice(name, lines))).collect()
}

#[test]
fn no_file_outgrows_its_size() {
    enforce(files_too_long, &["src/", CLIENT, "jepsen/"]);
}

#[test]
fn no_line_is_wider_than_the_page() {
    enforce(lines_too_wide, ALL);
}

#[test]
fn no_function_outgrows_its_size() {
    enforce(functions_too_long, ALL);
}

#[test]
fn size_that_is_outgrown_is_noticed() {
    let path = "src/server/node.rs";
    let long = "fn f() {}\n".repeat(FILE_LINES_MAX + 1);
    finds(files_too_long, path, &long, 1);
    finds(files_too_long, path, &long[10..], 0);
    finds(files_too_long, path, &format!("#[cfg(test)]\nmod tests {{\n{long}}}\n"), 0);
    finds(files_too_long, "src/server/node/tests.rs", &long, 0);

    finds(lines_too_wide, path, &format!("//{}", "é".repeat(COLUMNS_MAX - 2)), 0);
    finds(lines_too_wide, path, &format!("//{}", "é".repeat(COLUMNS_MAX - 1)), 1);

    let body = |lines: usize| format!("{{\n{}}}", "a();\n".repeat(lines - 2));
    let (fits, long) = (body(FUNCTION_LINES_MAX), body(FUNCTION_LINES_MAX + 1));
    finds(functions_too_long, path, &format!("fn f() {fits}"), 0);
    finds(functions_too_long, path, &format!("fn f(x: [u8; 2]) {long}"), 1);
    finds(functions_too_long, path, &format!("trait T {{ fn g(); fn f() {long} }}"), 1);
    finds(functions_too_long, path, &format!("proptest! {{ fn f(x in 0..9) {long} }}"), 1);
}
