//! A model for new commands. Compiled only in tests.

use super::envelope::Enveloped;
use super::prelude::*;

/// Sets the metadata key `label` of an item.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SetLabel {
    name: ItemName,
    label: String,
}

impl Enveloped for SetLabel {
    const KIND: u16 = u16::MAX;
    const SINCE: SchemaVersion = SchemaVersion::ENVELOPES;
    /// The previous label.
    type Reply = Option<String>;
}

impl Handler for SetLabel {
    type Plan = ItemKey;

    fn destination(set: &Self) -> Destination<'_> {
        Destination::Home(set.name.borrowed())
    }

    fn check(set: &Self, ledger: &Ledger) -> Checked<ItemKey> {
        validate::reference("label", Some(&set.label))?;
        Ok(ledger.item_at_home(&set.name)?.0)
    }

    fn apply(set: &Self, key: ItemKey, ledger: &mut Ledger) -> Answer {
        let previous = ledger.touch_item(key).and_then(|item| {
            item.revise_copies();
            item.record.definition.metadata.insert("label".to_owned(), set.label.clone())
        });
        Self::answer(&previous)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::ledger::command::ENVELOPED;
    use crate::server::ledger::page::value;
    use crate::server::ledger::tests::{Shard, define, name, settings};

    fn label(label: &str) -> Result<Command, Refusal> {
        SetLabel { name: name(), label: label.to_owned() }.wrap()
    }

    fn transmitted<T: Serialize + serde::de::DeserializeOwned>(sent: &T) -> T {
        value::decode(&value::to_bytes(sent).expect("small")).expect("valid")
    }

    #[test]
    fn enveloped_command_is_routed_checked_applied_and_answered() {
        let mut shard = Shard::new(settings());
        let command = transmitted(&label("größer 日本").expect("small"));
        assert_eq!(command.since(), SchemaVersion::ENVELOPES);
        assert_eq!(command.destination(), Destination::Home(name().borrowed()));
        let missing = Answer::Refused(Refusal::ItemNotFound);
        assert_eq!(SetLabel::reply(&missing), None);
        assert_eq!(shard.ledger.foresee(&command), Precheck::Answer(missing));
        shard.one(1, define(1));
        assert_eq!(shard.ledger.foresee(&command), Precheck::Admit(Demand::default()));
        assert_eq!(SetLabel::reply(&shard.one(2, command)), Some(None));
        let answer = transmitted(&shard.one(3, label("next").expect("small")));
        assert_eq!(SetLabel::reply(&answer), Some(Some("größer 日本".to_owned())));
    }

    #[test]
    fn oversized_unknown_and_malformed_envelopes_are_refused() {
        assert!(label(&"x".repeat(1 << 16)).is_err());
        let Ok(Command::OpenBucket(mut malformed)) = label("x") else { panic!("no envelope") };
        let unknown = OpenBucket { place: (u16::MAX - 1, 0), ..malformed.clone() };
        malformed.definition.metadata.insert("payload".to_owned(), "日".to_owned());
        for carrier in [unknown, malformed] {
            let answer = Shard::new(settings()).one(1, Command::OpenBucket(carrier));
            let Answer::Refused(Refusal::Invalid { field, .. }) = answer else {
                panic!("{answer:?}")
            };
            assert_eq!(field, "command");
        }
    }

    #[test]
    fn every_destination_survives_the_envelope() {
        const NAME: NameRef<'_> = NameRef { tenant: "t", item: "x" };
        const KEY: ScopeRef<'_> = ScopeRef { name: NAME, region: None, buyer: Some("b"), key: "k" };
        const BUCKET: BucketRef =
            BucketRef { home: ShardId(1), item: ItemNumber(2), bucket: BucketId(3) };
        const ALL: [Destination<'_>; 5] = [
            Destination::Unspecified,
            Destination::Shard(ShardId(7)),
            Destination::Owner(KEY),
            Destination::Owner(ScopeRef { region: Some("eu"), buyer: None, ..KEY }),
            Destination::Bucket(BUCKET),
        ];
        #[derive(Serialize, Deserialize)]
        struct SendTo(usize);
        impl Enveloped for SendTo {
            const KIND: u16 = 0;
            const SINCE: SchemaVersion = SchemaVersion::ENVELOPES;
            type Reply = ();
        }
        impl Handler for SendTo {
            type Plan = ();
            fn destination(to: &Self) -> Destination<'_> {
                ALL[to.0]
            }
            fn check(_: &Self, _: &Ledger) -> Checked<()> {
                Ok(())
            }
            fn apply(_: &Self, (): (), _: &mut Ledger) -> Answer {
                Answer::Noted
            }
        }
        for (number, destination) in ALL.into_iter().enumerate() {
            let command = transmitted(&SendTo(number).wrap().expect("small"));
            assert_eq!(command.destination(), destination);
            assert_eq!(command.scope(), SendTo::scope(&SendTo(number)));
        }
    }

    #[test]
    fn kinds_ascend() {
        assert!(ENVELOPED.is_sorted_by(|one, next| one.kind < next.kind));
    }
}
