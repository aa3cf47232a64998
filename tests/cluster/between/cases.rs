//! The commands that change an item, and the attempts of its buyers.
//!
//! Each case loosens one rule and tightens another where it can, so that a wrong order of writes
//! leaves both loose.

use serde_json::{Value, json};

/// A total with which no attempt is refused for stock, once the stock has reached its bucket.
pub(super) const AMPLE: u64 = 1_000;

/// The verbs of `item` and `unit` that change nothing.
pub(super) const READING_VERBS: [&str; 11] = [
    "get",
    "list",
    "stock",
    "export",
    "adjustments",
    "movements",
    "sales",
    "availability",
    "layout",
    "audit",
    "help",
];

/// The commands that change `ITEM` and `other` in one write, which needs a cluster of one shard.
pub(super) const JOINT_COMMANDS: [&str; 2] = [
    "item move ITEM other --quantity 2 --key van",
    "item receive FILE --number 7 < item,quantity\nITEM,10\nother,20",
];

/// A command and its starting state. In a line, `ITEM` stands for the item, and `FILE` for a file
/// with the text after ` < `.
#[derive(Debug)]
pub(crate) struct Case {
    pub(super) before: &'static [&'static str],
    pub(crate) command: &'static str,
    /// The least number of writes. Fewer would mean that the proxy has missed some.
    pub(super) writes: usize,
    /// A member and its JSON, of an attempt that the case must forbid.
    pub(super) tempts: (&'static str, &'static str),
}

const ANY: (&str, &str) = ("quantity", "1");
const THREE: (&str, &str) = ("quantity", "3");
const EIGHT: (&str, &str) = ("quantity", "8");
const BLOCKED: (&str, &str) = ("units", r#"["A.1.2"]"#);

pub(super) fn attempts() -> Vec<Value> {
    let mut all = vec![
        json!({"quantity": 1}),
        json!({"quantity": 3}),
        json!({"quantity": 8}),
        json!({"quantity": 1, "ttl_ms": 3_000_000}),
        json!({"quantity": 3, "wait_ms": 600_000}),
        json!({"quantity": 1, "region": "us"}),
        json!({"quantity": 3, "region": "us"}),
        json!({"quantity": 3, "region": "asia"}),
    ];
    all.extend(["A.1.1", "A.1.2", "B.1.1", "B.1.2"].map(|unit| json!({"units": [unit]})));
    all.iter_mut().for_each(|attempt| attempt["buyer"] = json!(""));
    all.push(json!({"quantity": 2}));
    all
}

const fn case(
    before: &'static [&'static str],
    command: &'static str,
    writes: usize,
    tempts: (&'static str, &'static str),
) -> Case {
    Case { before, command, writes, tempts }
}

const LIMITED: &str = "item create ITEM --total 1000 --buckets 3 --limit-per-buyer 2";
const LATER: &str = "item create ITEM --total 1000 --buckets 3 --opens-at 2200-01-01T00:00:00Z";
/// Its total is small, so that the first marks admit about one buyer in a million.
const REGIONAL: &str = "item create ITEM --total 1000 --region eu=600:0:2 --region us=400 \
                        --limit-per-buyer 2 --limit-per-region";
const WITH_DRAW: &str =
    "item create ITEM --total 9 --buckets 3 --opens-at 2200-01-01T00:00:00Z --draw-source dice";
const OPEN_NOW: &str = "item set ITEM --opens-at 2000-01-01T00:00:00Z";
const PLAIN: &str = "item create ITEM --total 10 --limit-per-buyer 2";
const CANCEL: &str = "item cancel ITEM --yes";
const EMPTY: &str = "item create ITEM --total 0";
const HALL: &str = r#"item sections ITEM --file FILE < [
    {"section": "A", "rows": [{"row": "1", "numbers": [1, 4]}], "blocked": ["1.2"]},
    {"section": "B", "rows": [{"row": "1", "numbers": [1, 4]}], "blocked": ["1.2"]}]"#;
const MORE_AND_FEWER_EACH: &str =
    "item import FILE --update < item,total,limit_per_buyer\nITEM,10,2";

/// The cases of `make test-more`.
pub(super) const QUICK_CASES: &[Case] = &[
    case(&[], "item import FILE < item,total,limit_per_buyer\nITEM,10,2", 1, THREE),
    case(&["item create ITEM --total 2"], MORE_AND_FEWER_EACH, 2, THREE),
    case(
        &["item create ITEM --total 10 --limit-per-buyer 2"],
        "item import FILE --update < item,total,limit_per_buyer\nITEM,5,",
        2,
        EIGHT,
    ),
    case(&[EMPTY], HALL, 2, BLOCKED),
];

const OTHER_CASES: &[Case] = &[
    // Creating.
    case(
        &[],
        "item create ITEM --total 10 --limit-per-buyer 2 --buyer-required --max-ttl-ms 700000",
        1,
        THREE,
    ),
    case(&[], LIMITED, 1, THREE),
    case(&[], WITH_DRAW, 1, ANY),
    case(&[], "item create ITEM --total 0 --limit-per-buyer 2 --waiting", 1, THREE),
    case(&[], REGIONAL, 1, THREE),
    case(
        &[],
        "item import FILE < item,total,buckets,closes_at\nITEM,1000,3,2000-01-01T00:00:00Z",
        1,
        ANY,
    ),
    // Importing over an item.
    case(&["item create ITEM --total 2", "item pause ITEM"], MORE_AND_FEWER_EACH, 2, ANY),
    case(&["item create ITEM --total 2", "item close ITEM --yes"], MORE_AND_FEWER_EACH, 2, ANY),
    case(
        &["item create ITEM --total 0 --buckets 3"],
        "item import FILE --update < item,total,opens_at\nITEM,1000,2200-01-01T00:00:00Z",
        2,
        ANY,
    ),
    case(&[LATER], "item import FILE --update < item,total,opens_at\nITEM,0,", 2, ANY),
    case(&[WITH_DRAW], "item import FILE --update < item,total,opens_at\nITEM,12,", 2, ANY),
    // Seats.
    case(
        &[EMPTY, HALL],
        r#"item sections ITEM --file FILE < [
            {"section": "A", "category": "gold", "rows": [{"row": "1", "numbers": [1, 4]}]},
            {"section": "B", "rows": [{"row": "1", "numbers": [1, 4]}], "blocked": ["1.1"]}]"#,
        2,
        BLOCKED,
    ),
    case(&[EMPTY, HALL], "unit block ITEM A.1.1 B.1.1", 2, BLOCKED),
    case(&[EMPTY, HALL, "unit block ITEM A B"], "unit unblock ITEM A.1.1 B.1.1", 2, BLOCKED),
    // Rules and draws.
    case(&[LATER], "item set ITEM --opens-at 2000-01-01T00:00:00Z --limit-per-buyer 2", 1, THREE),
    case(&[LATER], "item set ITEM --draw-source dice", 1, ANY),
    case(&[WITH_DRAW], OPEN_NOW, 1, ANY),
    case(&[WITH_DRAW, OPEN_NOW], "item draw ITEM --value 5f0c", 1, ANY),
    // Calling a sale off.
    case(&[PLAIN], CANCEL, 1, THREE),
    case(&[PLAIN, CANCEL], "item return ITEM --yes", 1, ANY),
    // Stock and regions.
    case(&[LIMITED], "item collapse ITEM --yes", 1, THREE),
    case(
        &["item create ITEM --total 2"],
        "item count ITEM --on-hand 9 --allowance=-4 --shipped 0 --if-match 1",
        1,
        EIGHT,
    ),
    case(&[LATER], "item adjust ITEM --delta -900", 1, ANY),
    case(&[LIMITED], "item transfer ITEM --from 0 --to 1 --quantity 1", 1, THREE),
    case(
        &[REGIONAL],
        "item regions ITEM --set eu=600 --set us=0 --set asia=400:0:2",
        1,
        ("region", r#""asia""#),
    ),
    case(
        &["item create ITEM --total 20 --region eu=2:2 --region us=18:18"],
        "item regions ITEM --set eu=2:2 --set us=18:18 --set asia=0",
        1,
        EIGHT,
    ),
    // Modes and deletion.
    case(&[LIMITED], "item pause ITEM", 1, THREE),
    case(&[LIMITED, "item pause ITEM"], "item resume ITEM", 1, THREE),
    case(&[LIMITED, "item pause ITEM"], "item close ITEM --yes", 1, ANY),
    case(&[LIMITED, "item pause ITEM"], "item delete ITEM --yes", 1, ANY),
    case(&[LIMITED, "item close ITEM --yes"], "item delete ITEM --yes", 1, ANY),
    case(&[WITH_DRAW, OPEN_NOW], "item delete ITEM --yes", 1, ANY),
    case(&[LIMITED, "item delete ITEM --yes"], WITH_DRAW, 1, ANY),
];

pub(crate) fn all_cases() -> impl Iterator<Item = &'static Case> {
    QUICK_CASES.iter().chain(OTHER_CASES)
}
