//! Packed commands and log entries.

use holdfast::codec::{decode, encode};
use holdfast::ledger::{
    Answer, CommandOf, Commands, EntryBudget, Ledger, Placement, Precheck, Refusal, SchemaVersion,
    ShardId, UnixMs,
};
use holdfast::raft::{EntryBuilder, PackedCommand, PackedPlace, Packer, packed};

use super::*;

#[test]
fn packer_returns_the_placements_that_it_was_given() {
    let (first, second) = (place("a", 2), Place { buyer: Some("bob".into()), ..place("b", 2) });
    let mut packer = Packer::default();
    assert!(packer.is_empty());
    packer.add(first.asked());
    packer.add_like_last("b", "bob");
    assert_eq!((packer.len(), packer.is_empty()), (2, false));
    let places = packer.finish();
    assert_eq!(places.asked().collect::<Vec<_>>(), [first.asked(), second.asked()]);

    let (shared, alone) = (places.iter().collect::<Vec<_>>(), PackedPlace::of(first.asked()));
    assert!(shared[0].is_beside(&shared[1]) && !shared[0].is_beside(&alone));
    assert_eq!((&shared[0], format!("{alone:?}")), (&alone, format!("{:?}", first.asked())));
    let bytes = encode(&alone).expect("it is small");
    assert_eq!(bytes, encode(&first).expect("it is small"));
    assert_eq!(decode::<PackedPlace>(&bytes).expect("its own bytes"), alone);
}

#[test]
fn packed_command_behaves_and_encodes_like_the_command() {
    let ledger = Ledger::new(ShardId(0), settings(1));
    let missing = Precheck::Answer(Answer::Refused(Refusal::ItemNotFound));
    assert_eq!(packed(placing("a", 1)).foreseen_by(&ledger), missing);
    for command in [placing("a", 1), Command::Define(shirt())] {
        let packed = packed(command.clone());
        assert_eq!((packed.placing(), packed.scope()), (command.placing(), command.scope()));
        assert_eq!(
            (packed.is_place(), packed.is_keyed()),
            (command.is_place(), command.is_keyed())
        );
        assert_eq!(packed.foreseen_by(&ledger), ledger.foresee(&command));
        let bytes = encode(&command).expect("it is small");
        assert_eq!(encode(&packed).expect("it is small"), bytes);
        assert_eq!(decode::<PackedCommand>(&bytes).expect("its own bytes"), packed);
        assert_eq!(PackedCommand::from(CommandOf::from(packed.clone())), packed);
    }
}

#[test]
fn entry_has_the_commands_that_fit_and_were_not_removed() {
    let define = Command::Define(shirt());
    let mut builder = EntryBuilder::new(1_000, SchemaVersion(4));
    assert!(builder.push(&packed(define.clone())) && builder.push(&packed(placing("a", 1))));
    let bytes = builder.bytes();
    assert!(builder.push(&packed(placing("b", 1))) && builder.bytes() > bytes);
    builder.pop();
    assert!(!builder.push(&packed(placing(&"k".repeat(1_000), 1))));
    assert_eq!((builder.count(), builder.bytes()), (2, bytes));

    let entry = builder.finish(UnixMs(7)).batch().expect("its own bytes");
    assert_eq!((entry.stamp(), entry.count()), (UnixMs(7), 2));
    assert_eq!(entry.budget(), Some(EntryBudget::proposed(2)));
    assert_eq!((entry.other(0), entry.placing(1)), (Some(&define), Some(place("a", 1).asked())));
}
