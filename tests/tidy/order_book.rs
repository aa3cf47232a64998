//! Few files ask whether a record is in the order book. A rule of orders takes the typed order, and
//! other code asks for the property that it needs (`ledger/shop/order/book.rs`).

use super::Source;
use super::project::sources;

const ASKING_FILES_MAX: usize = 12;

fn asks(file: &Source) -> bool {
    let forms = [".is_book", ".is_order()", "::is_order", "OrderBook::is_named"];
    let text = file.text.replace(".is_book_paused", "");
    !file.is_test && forms.iter().any(|form| text.contains(form))
}

#[test]
fn few_files_ask_whether_a_record_is_in_the_order_book() {
    let files = sources(&["src/"]);
    let asking = Vec::from_iter(files.iter().filter(|it| asks(it)).map(|it| &it.path));
    assert!(asking.len() <= ASKING_FILES_MAX, "use `HoldRef::kind` in one of {asking:#?}");
    assert!(asks(&Source::new("src/a.rs", "fn f() { hold.bucket.is_book }")));
}
