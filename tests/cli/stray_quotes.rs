//! Quotation marks that join the rows of a file into one cell.

use crate::deliveries::receive;
use crate::import::{import, notes};
use crate::shop_files::{cause, totals};
use crate::with_ledger::{json as run, shop};

const FLAGS: [&str; 4] = ["--column", "item=code", "--column", "total=count"];

#[test]
fn rows_between_two_stray_marks_refuse_the_file_in_any_delimiter() {
    let url = shop();
    for (file, row, column) in [
        ("name~code~count\n\"Gnome~G1~5\nHose~H1~6\nPlanter 10\"~P1~7", 2, "A"),
        ("code~count~name\nR1~1~Rake\nG1~5~\"Gnome\n\nP1~7~Planter 10\"", 3, "C"),
        ("code~name~count\r\nG1~\"~5\r\nH1~Hose~\r\nP1~\"~7\r\n", 2, "B"),
        ("code~count~name~size\nG1~5~\"Gnome~big\nP1~7~Planter~10\"", 2, "C"),
        ("code~count~\"name\nG1~5~Gnome\nP1~7~Planter 10\"\nR1~1~Rake", 1, "C"),
    ] {
        for delimiter in [",", ";", "\t", "|"] {
            let file = file.replace('~', delimiter);
            let report = import(&url, &[&FLAGS[..], &["--skip-invalid"]].concat(), &file, 2);
            let error = &report["errors"][0];
            assert!(error["row"] == row && error["column"] == column, "{file}: {report}");
            assert!(cause(&report).contains("quotation mark"), "{file}: {report}");
        }
    }
    assert_eq!(totals(&url), "");
}

#[test]
fn cell_that_only_partly_looks_like_rows_gets_a_note() {
    let url = shop();
    for file in [
        "code;count;name;bin\nG1;5;\"Gnome\nH1;6\nP1;7;Planter 10\";B2",
        "code;count;name\nG1;5;\"Gnome\nTools\nP1;7;Planter 10\"",
        "code,count,name\nG1,5,\"Gnome, red\nP1,7,Planter, 10\"",
        "code,name,count\nG1,\"Gnome, big,5\nP1,Planter 10\",7\nR1,Rake,1",
        "code, count, name\nG1, 5,\"Gnome\nP1, 7, Planter 10\"",
    ] {
        let noted = notes(&import(&url, &[&FLAGS[..], &["--dry-run"]].concat(), file, 0));
        assert!(noted.contains("quotation mark") && noted.contains("row 2"), "{file}: {noted}");
    }
}

#[test]
fn description_with_line_breaks_is_one_cell_and_gets_no_note() {
    let url = shop();
    for file in [
        "code,text,count\na,\"Soft, warm\nRed, or blue\",3",
        "code,count,text\na,3,\"Soft\nRed, green, blue\nSize, 38\n38,40,42,44\"",
        "text;code;count\n\"Höhe 10\"\"\n\nrot; grün; blau\";a;3",
        "code\ttext\tcount\tcare\na\t\"<ul>\n\t<li>Soft</li>\n</ul>\"\t3\t\"Wash\nDry\"",
    ] {
        assert_eq!(notes(&import(&url, &FLAGS, file, 0)), "", "{file}");
        assert_eq!(totals(&url), "a=3");
    }
}

#[test]
fn count_and_delivery_refuse_swallowed_rows() {
    let url = shop();
    run(&url, "item create b --total 1", 0);
    let rows = "\n\"Gnome;a;5\nPlanter 10\";b;7";
    let count = import(&url, &["--count", "--nothing-moved"], format!("x;item;on_hand{rows}"), 2);
    assert!(cause(&count).contains("quotation mark"), "{count}");
    let delivery = receive(&url, &format!("x;item;qty{rows}"), "7", 2);
    assert!(delivery.contains("quotation mark"), "{delivery}");
    assert_eq!(totals(&url), "b=1");
}
