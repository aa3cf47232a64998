//! The command line for seats and carts, against a real node.

use serde_json::{Value, json};

use crate::harness::{Fleet, Plan, holdfast};

const HALL: &str = "\u{feff}{\"sections\": [\r
  {\"section\": \"a\", \"category\": \"gold\", \"blocked\": [\"1.6\"],\r
   \"rows\": [{\"row\": \"1\", \"numbers\": [1, 6]}, {\"row\": \"10\", \"numbers\": [1, 2]}]},\r
  {\"section\": \"b\", \"category\": \"box\", \"rows\": [{\"names\": [\"L\", \"R\"]}]}]}";

struct BoxOffice(Fleet);

impl BoxOffice {
    async fn open() -> BoxOffice {
        let office = BoxOffice(Fleet::start(Plan::new(1, 2).calm()).await);
        office.run("item create hall --total 0", 0);
        office.apply(HALL.as_bytes(), 0);
        office
    }

    fn run(&self, line: &str, code: i32) -> Value {
        self.run_words(&Vec::from_iter(line.split(' ')), code)
    }

    fn run_words(&self, words: &[&str], code: i32) -> Value {
        let done = holdfast(&[words, &["--json", "--url", &self.0.url(1)]].concat());
        assert_eq!(done.code, Some(code), "{words:?}: {}", done.words());
        serde_json::from_str(&done.stdout).expect("the output is JSON")
    }

    fn apply(&self, content: &[u8], code: i32) -> Value {
        let file = self.0.dir().join("hall.json");
        std::fs::write(&file, content).expect("the directory is writable");
        self.run_words(&["item", "sections", "hall", "--file", &file.to_string_lossy()], code)
    }

    fn units(&self, filter: &str) -> Value {
        let list = self.run(&format!("unit list hall {filter}"), 0);
        list["units"].as_array().expect("a list").iter().map(|unit| unit["unit"].clone()).collect()
    }
}

#[tokio::test]
async fn creation_of_a_hall_is_repeatable_after_its_sections() {
    let office = BoxOffice::open().await;
    assert_eq!(office.run("item create hall --total 0", 0)["total"], 10);
    let refusal = holdfast(&["item", "create", "hall", "--total", "12", "--url", &office.0.url(1)]);
    assert!(refusal.words().contains("item sections hall"), "{}", refusal.words());
    office.run("item create parking --total 1", 0);
    let refusal =
        holdfast(&["item", "create", "parking", "--total", "0", "--url", &office.0.url(1)]);
    assert!(refusal.words().contains("item adjust parking"), "{}", refusal.words());
}

#[tokio::test]
async fn export_warns_that_it_omits_a_halls_sections() {
    let office = BoxOffice::open().await;
    office.run("item create parking --total 1", 0);
    let export = holdfast(&["item", "export", "--url", &office.0.url(1)]);
    assert_eq!(export.code, Some(0), "{}", export.words());
    let note = "sections are not exported (items that have some: 1)";
    assert!(export.words().contains(note), "{}", export.words());
}

#[tokio::test]
async fn hall_file_is_repeatable_and_never_unblocks() {
    let office = BoxOffice::open().await;
    office.run("unit block hall a.1.1 b", 0);
    office.run("unit block hall a.1.2 a.1.99", 2);
    let plan = office.run("item sections hall", 0);
    assert_eq!(office.apply(HALL.as_bytes(), 0), plan);
    assert_eq!(office.apply(plan.to_string().as_bytes(), 0), plan);
    let changed = office.apply(HALL.replace("gold", "silver").as_bytes(), 0);
    assert_eq!(changed["sections"][0]["category"], "silver");
    office.run("unit unblock hall b.L", 0);
    assert_eq!(office.units("--state blocked"), json!(["a.1.1", "a.1.6", "b.R"]));
    assert_eq!(office.units("a.1 --state free"), json!(["a.1.2", "a.1.3", "a.1.4", "a.1.5"]));
    office.apply(HALL.replace("[1, 2]", "[1, 3]").as_bytes(), 1);
    for (content, cause) in [
        (&b"\xff\xfe{\0}\0"[..], "UTF-8"),
        (b"{\n\"sections\": [,]}", "line 2"),
        (b"{}", "expected"),
        (br#"[{"section": 104}]"#, "in quotes"),
        (br#"[{"section": "c"}, {"section": "c"}]"#, "twice"),
    ] {
        let error = office.apply(content, 2)["error"].to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[tokio::test]
async fn seats_and_carts_are_sold_through_the_verbs() {
    let office = BoxOffice::open().await;
    let hold = office.run("hold place hall --unit a.1.1 --unit a.1.2 --unit a.1.3", 0);
    let id = hold["id"].as_str().expect("an id");
    assert_eq!(office.run("hold place hall --unit a.1.3", 1)["problem"]["units"], json!(["a.1.3"]));
    office.run(&format!("hold confirm {id} --unit a.1.1 --unit a.1.2"), 0);
    assert_eq!(office.run(&format!("hold return {id} --unit a.1.1"), 0)["units"], json!(["a.1.2"]));
    assert_eq!(office.run("hold list hall --unit a.1.2", 0)["holds"][0]["id"], id);

    office.run("item create parking --total 1", 0);
    let best = "hold place hall --buyer ann --quantity 2 --category box --adjacent";
    office.run(&format!("{best} --line parking=2"), 1);
    let cart = office.run(&format!("{best} --line parking=1 --line hall=a.10.1,a.10.2"), 0);
    assert_eq!(office.units("--state held"), json!(["a.10.1", "a.10.2", "b.L", "b.R"]));
    let line = cart["lines"][0]["id"].as_str().expect("an id");
    assert_eq!(office.run(&format!("hold show {line}"), 0)["cart"], cart["id"]);
}
