//! Answers the repeat of an adjustment that is filed.
//!
//! A repeat changes nothing, so its row needs no recall. The gate lets an adjustment pass only when
//! each of its items is known not to have filed the key. A manual transfer is never filed.

use std::borrow::Cow;

use super::{FiledHit, HistoryUse, HistoryView};
use crate::command::manual_transfer::move_of;
use crate::holds::item::lowering::adjust_of;
use crate::holds::item::{AdjustmentRecord, StoredItem};
use crate::validate::Checked;
use crate::{Adjust, AdjustMany, Answer, Command, Count, FinalAdjust, NameRef, Refusal, Rule};

/// A command whose key is that of an adjustment.
enum KeyedChange<'a> {
    One(Cow<'a, Adjust>),
    Many(&'a AdjustMany),
    Count(&'a Count),
}

impl<'a> KeyedChange<'a> {
    fn of(command: &'a Command) -> Option<KeyedChange<'a>> {
        let one = |adjust: &'a Adjust| {
            move_of(&adjust.change).is_none().then_some(KeyedChange::One(Cow::Borrowed(adjust)))
        };
        if let Command::Adjust(adjust) = command {
            one(adjust)
        } else if let Command::AdjustMany(many) = command {
            Some(KeyedChange::Many(many))
        } else if let Command::Count(count) = command {
            Some(KeyedChange::Count(count))
        } else if let Command::LowerBegin(begin) = command {
            Some(KeyedChange::One(Cow::Owned(adjust_of(begin))))
        } else if let Command::FinalAdjust(last) = command {
            match &**last {
                FinalAdjust::One(adjust) | FinalAdjust::NotLowered { adjust, .. } => one(adjust),
                FinalAdjust::Many(many) => Some(KeyedChange::Many(many)),
            }
        } else {
            None
        }
    }

    fn key(&self) -> &str {
        match self {
            KeyedChange::One(adjust) => &adjust.key,
            KeyedChange::Many(many) => &many.key,
            KeyedChange::Count(count) => &count.key,
        }
    }

    fn names(&self) -> Vec<NameRef<'_>> {
        match self {
            KeyedChange::One(adjust) => vec![adjust.name.borrowed()],
            KeyedChange::Many(many) => many.names().collect(),
            KeyedChange::Count(count) => vec![count.name.borrowed()],
        }
    }
}

impl Command {
    /// Returns whether the command has a key that history may file as an adjustment.
    #[inline]
    pub fn is_adjustment(&self) -> bool {
        KeyedChange::of(self).is_some()
    }
}

impl StoredItem {
    /// Returns whether an adjustment of the item has left memory.
    fn lacks_adjustments(&self) -> bool {
        let Some(home) = &self.record.home else { return false };
        self.adjustments.first_key().copied().unwrap_or(home.next_adjustment) > 0
    }
}

impl HistoryView<'_> {
    /// Returns `None` unless the command is an adjustment.
    pub(super) fn use_by_adjustment(self, command: &Command) -> Option<HistoryUse> {
        let change = KeyedChange::of(command)?;
        let ledger = self.ledger;
        let mut uses = HistoryUse::default();
        if !ledger.follows(Rule::AdjustmentKeepsKey) {
            return Some(uses);
        }
        for (key, item) in change.names().into_iter().filter_map(|name| ledger.named(name)) {
            if let Some(known) = ledger.known_adjustment(item, "", change.key()) {
                // One receipt answers for all items of the command.
                let age_ms = ledger.now().0.saturating_sub(known.at.0);
                let names_retained = age_ms >= ledger.context.settings.receipt_retention_ms;
                return Some(HistoryUse { names_retained, age_ms, ..HistoryUse::default() });
            }
            if !self.is_empty() && item.lacks_adjustments() {
                uses.absent.push(self.terms().adjustment_key(key, change.key()));
            }
        }
        Some(uses)
    }

    /// Answers an adjustment with the match of its key. Returns `None` for any other command.
    pub fn answer_adjustment(self, command: &Command, hit: &FiledHit) -> Option<Answer> {
        let repeat = self.check_repeat(&KeyedChange::of(command)?, hit);
        // Without an answer, the item was deleted during the lookup.
        Some(repeat.and_then(Result::err).map_or(Answer::Refused(Refusal::ItemNotFound), |it| *it))
    }

    fn check_repeat(self, change: &KeyedChange<'_>, hit: &FiledHit) -> Option<Checked<()>> {
        let ledger = self.ledger;
        let (filed, _) = hit.decode()?;
        let key = filed.name.item_ref();
        let item = ledger.live_item(key)?;
        let known = AdjustmentRecord::decode(filed.bytes)?;
        Some(match change {
            KeyedChange::One(adjust) => ledger.repeat_adjustment(key, item, adjust, &known),
            KeyedChange::Many(many) => many.check_receipts([&known], ledger),
            KeyedChange::Count(count) => count.repeat(key, &known, ledger),
        })
    }
}
