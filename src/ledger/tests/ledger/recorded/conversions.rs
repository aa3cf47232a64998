//! Every value of the old formats, malformed ones too, becomes an engine's value that is encoded as
//! the same bytes. The values are those of the recording, each with random changes.

use std::collections::BTreeSet;
use std::fmt::Debug;

use holdfast_ledger as engine;
use holdfast_ledger::format::codec;
use holdfast_ledger::format::positional::{Answer, Command, Found, Query, Refusal};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::replay::{self, Outcome};
use crate::dice::Dice;

/// The most distinct values of one type that are changed.
const ORIGINALS_MAX: usize = 1_500;
const CHANGES_PER_VALUE: usize = 12;
/// Bytes with a meaning in carriers: lengths, blanks, marks and flags.
const TELLING_BYTES: [u8; 8] = [0, 1, 2, b' ', b'0', b'1', 0x40, 0x60];

fn recorded<T>(values: impl Fn(Outcome) -> Vec<T>) -> Vec<T> {
    let mut ledgers = replay::empty_ledgers();
    let apply = |entry: replay::RecordedEntry| {
        values(replay::apply(&mut ledgers[usize::from(entry.shard.0)], &entry.payload))
    };
    super::recording().into_iter().flat_map(apply).collect()
}

/// Checks the values and their changed copies, and returns the engine's forms of them all.
fn check<Old, New>(values: &[Old], is_checked: impl Fn(&Old) -> bool) -> Vec<New>
where
    Old: Serialize + DeserializeOwned + Debug,
    New: Serialize + DeserializeOwned,
{
    let mut random = Dice(37);
    let mut below = |bound: usize| random.below(bound as u64) as usize;
    let encode = |value| codec::encode(value).expect("within the limit");
    let originals: BTreeSet<Vec<u8>> = values.iter().map(encode).collect();
    let mut changed = Vec::new();
    for original in originals.iter().step_by(originals.len().div_ceil(ORIGINALS_MAX)) {
        for _ in 0..CHANGES_PER_VALUE {
            let mut bytes = original.clone();
            for _ in 0..=below(2) {
                // Most carriers are at the end of a value.
                let (span, any) = (1 + below(bytes.len()), below(128) as u8);
                let at = bytes.len() - 1 - below(span);
                bytes[at] = *TELLING_BYTES.get(below(12)).unwrap_or(&any);
            }
            changed.push(bytes);
        }
    }
    let convert = |bytes: &Vec<u8>| {
        let Ok(old) = codec::decode::<Old>(bytes) else {
            assert!(codec::decode::<New>(bytes).is_err(), "only the engine reads {bytes:?}");
            return None;
        };
        let new: New = codec::decode(bytes).expect("the release reads it");
        // A map with a changed key has another order.
        let same = codec::encode(&new).ok() == codec::encode(&old).ok();
        assert!(same || !is_checked(&old), "the engine changes {old:?}");
        Some(new)
    };
    let all: Vec<New> = originals.iter().chain(&changed).filter_map(convert).collect();
    assert!(all.len() > originals.len() + changed.len() / 10, "too few changed values are valid");
    all
}

#[test]
fn every_old_command_keeps_its_bytes() {
    let all = check::<Command, engine::Command>(&recorded(|it| it.commands), |_| true);
    let irregular = all.iter().filter(|it| matches!(it, engine::Command::Irregular(_)));
    assert!(irregular.count() > 100);
}

#[test]
fn every_old_answer_keeps_its_bytes() {
    let mut answers = recorded(|it| it.answers);
    for quota in 0..50 {
        let rule = format!(r#"{{"policy":"Holds","quota":{quota},"wait_s":60}}"#);
        answers.push(Answer::Refused(Refusal::Invalid { field: "\0throttled".into(), rule }));
        let (needed, [available, held, sold]) = (1 << 62 | quota, [quota; 3]);
        answers.push(Answer::Refused(Refusal::StockCommitted { needed, available, held, sold }));
    }
    let all = check::<Answer, engine::Answer>(&answers, |_| true);
    assert!(all.iter().any(|it| matches!(it, engine::Answer::Undecoded(_))));
    assert!(
        all.iter().any(|it| matches!(it, engine::Answer::Refused(engine::Refusal::Throttled(_))))
    );
}

#[test]
fn every_old_query_and_result_keeps_its_bytes() {
    let (queries, results): (Vec<_>, Vec<_>) = recorded(|it| it.reads).into_iter().unzip();
    // Without a state, the marker of waiting holds means nothing. No build sends it so.
    let has_idle_marker = |query: &Query| {
        let Query::Holds { buyer: Some(buyer), state: None, .. } = query else { return false };
        buyer.starts_with('\0')
    };
    check::<Query, engine::Query>(&queries, |query| !has_idle_marker(query));
    let is_waiting = |hold: &engine::HoldView| hold.state == engine::HoldState::Waiting;
    let all = check::<Found, engine::Found>(&results, |_| true);
    assert!(all.iter().any(|it| matches!(it, engine::Found::Hold(hold) if is_waiting(hold))));
}
