//! Shipped code gives each value a `let` of its own, so that a name stands beside its value.

use super::project::PRODUCT;
use super::{Source, enforce, finds};

fn values_in_one_let(file: &Source) -> Vec<String> {
    let shipped = file.tokens.tuple_lets.iter().filter(|at| file.is_shipped(**at));
    shipped.map(|at| file.fault(*at, "`let (a, b) = (x, y);`: one let for each value")).collect()
}

#[test]
fn each_value_has_its_own_let() {
    enforce(values_in_one_let, PRODUCT);
}

#[test]
fn several_values_in_one_let_are_noticed() {
    let finds_in = |body: &str, count| {
        finds(values_in_one_let, "src/server/node.rs", &format!("fn f() {{ {body} }}"), count);
    };
    finds_in("let (a, mut b) = (x, y);", 1);
    finds_in("let (a, b): (u8, u8) = (1, 2);", 1);
    finds_in("select! { _ = stop => { let (a, b) = (x, y); } }", 1);
    finds_in("let (Some(a), Some(b)) = (x, y) else { return };", 0);
    finds_in("if let (Some(a), Some(b)) = (x, y) {}", 0);
    finds_in("let (a, b) = split(x, y); let pair = (x, y); let (c, d) = (x, y).min(z);", 0);
    finds_in("#[cfg(test)] let (a, b) = (x, y);", 0);
}
