//! The export and the timeline.

use serde_json::Value as Json;

use super::{OPERATIONS, majority, world};
use crate::history::{Action, Kind};
use crate::{check, export, timeline};

#[test]
fn export_keeps_every_operation_and_leaves_unknown_ones_open() {
    let history = world::history(7, OPERATIONS);
    let mut bytes = Vec::new();
    let summary = export::porcupine(&history, &mut bytes).expect("written");
    assert!(summary.starts_with("exported 2 items; omitted 1"), "{summary}");
    let end = history.events.last().expect("events").time + 1;
    let mut unknown = 0;
    for line in String::from_utf8(bytes).expect("text").lines() {
        let item: Json = serde_json::from_str(line).expect("JSON");
        let mut ops = history.ops();
        ops.retain(|op| op.input().item.as_deref() == item["item"].as_str());
        ops.retain(|op| op.f() != Action::Create && !op.is_local());
        let exported = item["ops"].as_array().expect("a list");
        assert_eq!(exported.len(), ops.len());
        for (exported, op) in exported.iter().zip(ops) {
            let open = op.kind() == Kind::Info;
            unknown += u64::from(open);
            assert_eq!(exported["call"], op.invoke.time);
            assert_eq!(exported["return"], if open { end } else { op.ended() });
            assert_eq!(exported["output"].is_null(), open);
            assert_eq!(exported["output"]["error"].as_str(), op.refusal());
        }
    }
    assert!(unknown > 0);
}

#[test]
fn timeline_opens_with_faults_and_outcome_and_escapes_quoted_text() {
    let mut history = world::history(7, OPERATIONS);
    for event in history.events.iter_mut().filter(|event| event.f == Action::FaultStart) {
        event.value.stayed_out = Some(false);
        event.value.proof = Some("<script> reports: <script>".to_owned());
    }
    let page = timeline::draw(&history, &check::judge(&history), None);
    let (top, _) = page.split_once("<svg").expect("a chart");
    for text in ["broke a promise", "#damage-stays-out", "Stored data (1)<td>wipe", "Requests"] {
        assert!(top.contains(text), "{text}");
    }
    assert!(!top.contains("Some(") && !top.contains("&quot;") && !page.contains("<script"));
}

#[test]
fn timeline_shows_the_longest_gap_of_a_fault() {
    let history = majority::history();
    let report = check::judge(&history);
    let page = timeline::draw(&history, &report, None);
    assert!(
        page.contains("gap in sales: 7.0 s, kill-one") && page.contains("<b>7.0 s</b> at node")
    );
    assert_eq!(["kill-one", "pause"].map(|it| report.longest_gap_ms(it)), [Some(7_007), None]);
}
