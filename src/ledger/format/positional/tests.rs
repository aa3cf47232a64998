//! Every value of schema versions 1 to 5 has an exact old form, and any value has a tagged one.
//!
//! `src/ledger/tests/ledger/recorded` checks the other direction, with the release's own values.

use std::fmt::Debug;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Freeze;
use super::codec::write_tagged;
use crate::format::codec;
use crate::format::payload::{EntryBuilder, PackedCommand, packed};
use crate::tests::{Shard, define, name, settings};
use crate::{
    Answer, Command, Commands, DrawValue, LimitPolicy, NotAdmitted, Place, Refusal, SchemaVersion,
    SetLabel, Throttled, UnixMs,
};

fn transmitted<T: Serialize + DeserializeOwned>(value: &T) -> T {
    codec::decode(&codec::encode(value).expect("within the limit")).expect("its own encoding")
}

#[track_caller]
fn assert_has_old_form<T: Freeze + Clone + Debug>(value: &T) {
    assert!(value.clone().exactly().is_some(), "an older node could not read {value:?}");
}

/// Asserts that a command and its answer have old forms, so that older nodes read them.
pub(crate) fn assert_old_forms((command, answer): (&Command, &Answer)) {
    assert_has_old_form(command);
    assert_has_old_form(answer);
}

/// Asserts that both the written and the tagged forms keep a command and its answer whole.
pub(crate) fn assert_both_forms_keep((command, answer): (&Command, &Answer)) {
    assert_eq!(transmitted(command), *command);
    let mut received = transmitted(answer);
    command.reply_decoder().inspect(|decoder| decoder.decode(&mut received));
    assert_eq!(received, *answer);
    let bytes = write_tagged(&|out| Command::serialize(command, out)).expect("a tagged form");
    assert_eq!(Command::from_tagged(&bytes).as_ref(), Ok(command));
    let bytes = write_tagged(&|out| Answer::serialize(answer, out)).expect("a tagged form");
    assert_eq!(Answer::from_tagged(&bytes).as_ref(), Ok(answer));
    assert_plain_forms_keep((command, answer));
}

/// Asserts that the short encodings lose nothing of the values that they accept.
pub(crate) fn assert_plain_forms_keep((command, answer): (&Command, &Answer)) {
    use crate::shop::cart::{PlainCart, PlainCartView};
    if let Some(cart) = command.placing().and_then(PlainCart::of) {
        let mut bytes = Vec::new();
        assert!(cart.write(&mut bytes));
        let (mut place, options) = PlainCart::read(&mut &bytes[..]).expect("its bytes").split();
        place.options = &options;
        assert_eq!(Some(place), command.placing());
    }
    if let Answer::Hold { hold, .. } = answer
        && let Some(view) = PlainCartView::of(hold)
    {
        let bytes = crate::format::codec::encode(&view).expect("small");
        let view: PlainCartView<'_> = crate::format::codec::decode(&bytes).expect("its bytes");
        assert_eq!(view.into_view(), *hold);
    }
}

/// The ledger never gives these two, so no history has them.
#[test]
fn refusals_of_the_gate_keep_their_released_bytes() {
    let throttled = Throttled { policy: LimitPolicy::Buyer, quota: 3, wait_s: 9 };
    let rule = r#"{"policy":"Buyer","quota":3,"wait_s":9}"#.to_owned();
    let excluded = |number| NotAdmitted { number, mark: 5, available: 6, retry_after_ms: 7 };
    let committed = |number: u64| super::Refusal::StockCommitted {
        needed: 1 << 62 | number,
        available: 6,
        held: 5,
        sold: 7,
    };
    let range = crate::shop::draw::NUMBER_RANGE;
    for (refusal, old) in [
        (
            Refusal::Throttled(throttled),
            super::Refusal::Invalid { field: "\0throttled".into(), rule },
        ),
        (Refusal::NotAdmitted(excluded(Some(8))), committed(8)),
        (Refusal::NotAdmitted(excluded(None)), committed(range)),
    ] {
        assert_eq!(refusal.clone().exactly(), Some(old));
        assert_both_forms_keep((&Command::Advance, &Answer::Refused(refusal)));
    }
}

fn label() -> Command {
    Command::SetLabel(SetLabel { name: name(), label: "größer 日本".to_owned() })
}

#[test]
fn command_without_an_old_form_passes_frames_and_the_log() {
    assert_eq!((label().since(), label().exactly()), (SchemaVersion(6), None));
    let command: PackedCommand = transmitted(&packed(label()));
    let mut entry = EntryBuilder::new(1 << 16, SchemaVersion::NEWEST);
    assert!(entry.push(&packed(define(1))) && entry.push(&command));
    let payload = entry.finish(UnixMs(1));
    let logged = payload.decode().expect("its own entry").other(1).cloned();
    assert_eq!(logged, Some(label()));
    let mut shard = Shard::new(settings());
    shard.one(1, define(1));
    let Answer::Item { item, .. } = shard.one(2, label()) else { panic!("the label is refused") };
    assert_eq!(item.definition.metadata["label"], "größer 日本");
}

/// It must stop at the entry. A refusal would let its replica diverge.
#[test]
fn older_build_cannot_decode_a_tagged_command() {
    let bytes = codec::encode(&label()).expect("within the limit");
    assert!(codec::decode::<super::Command>(&bytes).is_err());
    for end in 0..bytes.len() {
        assert!(codec::decode::<Command>(&bytes[..end]).is_err(), "cut at {end}");
    }
}

#[test]
fn tagged_value_may_lack_the_fields_that_were_added_later() {
    let fields = serde_json::json!({"Place": {
        "name": {"tenant": "t", "item": "x"}, "key": "k", "quantity": 2, "options": {"wait_ms": 5},
    }});
    let mut place = Place { name: name(), key: "k".into(), quantity: 2, ..Place::default() };
    place.options.wait_ms = Some(5);
    let mut bytes = rmp_serde::to_vec_named(&fields).expect("small");
    assert_eq!(Command::from_tagged(&bytes), Ok(Command::Place(place)));
    bytes.push(0);
    assert!(Command::from_tagged(&bytes).is_err());
}

/// Carts store a hash of these bytes.
#[test]
fn identity_of_options_has_only_the_given_fields() {
    let mut options = Place::default().options;
    options.wait_ms = Some(5);
    let mut bytes = Vec::new();
    options.write_identity(&mut bytes);
    assert_eq!(bytes, [0, 1, 5, 0]);
    assert_eq!(options.given_fields().to_string(), r#"{"wait_ms":5}"#);
}

#[test]
fn oversized_command_of_version_5_is_refused_before_the_log_and_in_it() {
    let command = Command::DrawValue(DrawValue { name: name(), value: "x".repeat(1 << 16) });
    assert!(command.check_size().is_err());
    let answer = Shard::new(settings()).one(1, transmitted(&command));
    assert!(
        matches!(answer, Answer::Refused(Refusal::Invalid { field, .. }) if field == "command")
    );
}

/// The nodes of version 6 would read a tagged `Return` without its options.
#[test]
fn return_is_written_in_the_oldest_form_that_has_it() {
    use crate::{Return, ReturnOptions};
    for bits in 0..16 {
        let [is_named, write_off, after_shipment, is_orphan] =
            [1, 2, 4, 8].map(|it| bits & it != 0);
        let options = ReturnOptions { write_off, after_shipment, lines: false };
        let units = is_named.then(Default::default);
        let command = Command::Return(Return { units, options, is_orphan, ..Return::default() });
        assert_eq!(command, transmitted(&command));
        let bytes = codec::encode(&command).expect("within the limit");
        let has = |name| String::from_utf8_lossy(&bytes).contains(name);
        assert_eq!(command.since().0, [1, 5, 6, 6, 7][bits.min(4)]);
        assert_eq!(codec::decode::<super::Command>(&bytes).is_ok(), bits < 2);
        assert_eq!((has("ReturnWith"), has("after_shipment")), (bits / 2 == 1, after_shipment));
    }
}

#[test]
fn item_in_its_old_form_is_read_as_it_was_written() {
    #[derive(Debug, PartialEq, Serialize, serde::Deserialize)]
    struct Message(#[serde(with = "super::old_form")] Option<Box<crate::ItemView>>);

    let Answer::Item { item, .. } = Shard::new(settings()).one(1, define(5)) else {
        panic!("the item is created");
    };
    let message = Message(Some(item));
    assert_eq!(transmitted(&message), message);
}
