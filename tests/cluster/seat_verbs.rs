//! The command line for seats and carts, against a real node.

use serde_json::{Value, json};

use crate::harness::{Fleet, Plan, holdfast};

const HALL: &str = "\u{feff}{\"sections\": [\r
  {\"section\": \"a\", \"category\": \"gold\", \"blocked\": [\"1.6\"],\r
   \"rows\": [{\"row\": \"1\", \"numbers\": [1, 6]}, {\"row\": \"10\", \"numbers\": [1, 2]}]},\r
  {\"section\": \"b\", \"category\": \"box\", \"rows\": [{\"names\": [\"L\", \"R\"]}]}]}";

struct HallCli(Fleet);

impl HallCli {
    async fn open() -> HallCli {
        let cli = HallCli(Fleet::start(Plan::new(1, 2).by_item().calm()).await);
        cli.run("item create hall --total 0", 0);
        cli.apply(HALL.as_bytes(), 0);
        cli
    }

    fn run(&self, line: &str, code: i32) -> Value {
        self.run_args(&Vec::from_iter(line.split(' ')), code)
    }

    fn run_args(&self, args: &[&str], code: i32) -> Value {
        let done = holdfast(&[args, &["--json", "--url", &self.0.url(1)]].concat());
        assert_eq!(done.code, Some(code), "{args:?}: {}", done.output());
        serde_json::from_str(&done.stdout).expect("the output is JSON")
    }

    fn apply(&self, content: &[u8], code: i32) -> Value {
        let file = self.0.dir().join("hall.json");
        std::fs::write(&file, content).expect("the directory is writable");
        self.run_args(&["item", "sections", "hall", "--file", &file.to_string_lossy()], code)
    }

    fn units(&self, filter: &str) -> Value {
        let list = self.run(&format!("unit list hall {filter}"), 0);
        list["units"].as_array().expect("a list").iter().map(|unit| unit["unit"].clone()).collect()
    }
}

#[tokio::test]
async fn creation_of_a_hall_is_repeatable_after_its_sections() {
    let cli = HallCli::open().await;
    assert_eq!(cli.run("item create hall --total 0", 0)["total"], 10);
    let refusal = holdfast(&["item", "create", "hall", "--total", "12", "--url", &cli.0.url(1)]);
    assert!(refusal.output().contains("item sections hall"), "{}", refusal.output());
    cli.run("item create parking --total 1", 0);
    let refusal = holdfast(&["item", "create", "parking", "--total", "0", "--url", &cli.0.url(1)]);
    assert!(refusal.output().contains("item adjust parking"), "{}", refusal.output());
}

#[tokio::test]
async fn export_warns_that_it_omits_a_halls_sections() {
    let cli = HallCli::open().await;
    cli.run("item create parking --total 1", 0);
    let export = holdfast(&["item", "export", "--url", &cli.0.url(1)]);
    assert_eq!(export.code, Some(0), "{}", export.output());
    assert!(export.stderr.contains("cannot carry all of 1 item"), "{}", export.output());
    assert!(export.stdout.contains(r#","sections""#), "{}", export.output());
}

#[tokio::test]
async fn hall_file_is_repeatable_and_never_unblocks() {
    let cli = HallCli::open().await;
    cli.run("unit block hall a.1.1 b", 0);
    cli.run("unit block hall a.1.2 a.1.99", 2);
    let plan = cli.run("item sections hall", 0);
    assert_eq!(cli.apply(HALL.as_bytes(), 0), plan);
    assert_eq!(cli.apply(plan.to_string().as_bytes(), 0), plan);
    let changed = cli.apply(HALL.replace("gold", "silver").as_bytes(), 0);
    assert_eq!(changed["sections"][0]["category"], "silver");
    cli.run("unit unblock hall b.L", 0);
    assert_eq!(cli.units("--state blocked"), json!(["a.1.1", "a.1.6", "b.R"]));
    assert_eq!(cli.units("a.1 --state free"), json!(["a.1.2", "a.1.3", "a.1.4", "a.1.5"]));
    cli.apply(HALL.replace("[1, 2]", "[1, 3]").as_bytes(), 1);
    for (content, cause) in [
        (&b"\xff\xfe{\0}\0"[..], "UTF-8"),
        (b"{\n\"sections\": [,]}", "line 2"),
        (b"{}", "expected"),
        (br#"[{"section": 104}]"#, "in quotes"),
        (br#"[{"section": "c"}, {"section": "c"}]"#, "twice"),
    ] {
        let error = cli.apply(content, 2)["error"].to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[tokio::test]
async fn seats_and_carts_are_sold_through_the_verbs() {
    let cli = HallCli::open().await;
    let hold = cli.run("hold place hall --unit a.1.1 --unit a.1.2 --unit a.1.3", 0);
    let id = hold["id"].as_str().expect("an id");
    assert_eq!(cli.run("hold place hall --unit a.1.3", 1)["problem"]["units"], json!(["a.1.3"]));
    cli.run(&format!("hold confirm {id} --unit a.1.1 --unit a.1.2"), 0);
    assert_eq!(cli.run(&format!("hold return {id} --unit a.1.1"), 0)["units"], json!(["a.1.2"]));
    assert_eq!(cli.run("hold list hall --unit a.1.2", 0)["holds"][0]["id"], id);

    cli.run("item create parking --total 1", 0);
    let best = "hold place hall --buyer ann --quantity 2 --category box --adjacent";
    cli.run(&format!("{best} --line parking=2"), 1);
    let cart = cli.run(&format!("{best} --line parking=1 --line hall=a.10.1,a.10.2"), 0);
    assert_eq!(cli.units("--state held"), json!(["a.10.1", "a.10.2", "b.L", "b.R"]));
    let line = cart["lines"][0]["id"].as_str().expect("an id");
    assert_eq!(cli.run(&format!("hold show {line}"), 0)["cart"], cart["id"]);
}
