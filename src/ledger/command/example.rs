//! A model for new commands. Compiled only in tests, which use it as a command without an old form.

use super::prelude::*;

/// Sets the metadata key `label` of an item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetLabel {
    pub name: ItemName,
    pub label: String,
}

impl Handler for SetLabel {
    type Plan = ItemRef;

    fn destination(set: &Self) -> Destination<'_> {
        Destination::Home(set.name.borrowed())
    }

    fn check(set: &Self, ledger: &Ledger) -> Checked<ItemRef> {
        validate::reference("label", Some(&set.label))?;
        let (key, _) = ledger.item_at_home(&set.name)?;
        Ok(key)
    }

    fn apply(set: &Self, key: ItemRef, ledger: &mut Ledger) -> Answer {
        if let Some(item) = ledger.touch_item(key) {
            item.revise_copies();
            item.record.definition.metadata.insert("label".to_owned(), set.label.clone());
        }
        ledger.answer_item(key, false, false)
    }
}
