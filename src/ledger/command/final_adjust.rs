//! An adjustment that acts now or never.
//!
//! A plain refusal stores nothing, so an earlier attempt with the same key may still act after it.
//! This command stores a refusal of the stock as the key's receipt. The receipt changes no figure
//! or revision, and is no part of the item's history.

use super::prelude::*;
use crate::holds::item::adjustments::{RecordedChange, StoredRefusal};

/// Runs an adjustment, and ends its key if the stock refuses it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FinalAdjust {
    One(Adjust),
    Many(AdjustMany),
    /// Stores the refusal of an adjustment whose lowering in steps has failed.
    NotLowered {
        adjust: Adjust,
        why: Refusal,
    },
}

impl Handler<Box<FinalAdjust>> for FinalAdjust {
    type Plan = Demand;

    fn since(last: &Box<Self>) -> SchemaVersion {
        match &**last {
            Self::One(adjust) | Self::NotLowered { adjust, .. } => Adjust::since(adjust),
            Self::Many(many) => AdjustMany::since(many),
        }
    }

    fn destination(last: &Box<Self>) -> Destination<'_> {
        match &**last {
            Self::One(adjust) | Self::NotLowered { adjust, .. } => Adjust::destination(adjust),
            Self::Many(many) => AdjustMany::destination(many),
        }
    }

    fn scope(last: &Box<Self>) -> Scope<'_> {
        match &**last {
            Self::One(adjust) | Self::NotLowered { adjust, .. } => Adjust::scope(adjust),
            Self::Many(many) => AdjustMany::scope(many),
        }
    }

    fn check(last: &Box<Self>, ledger: &Ledger) -> Checked<Demand> {
        let checked = match &**last {
            Self::One(adjust) => Adjust::precheck(adjust, ledger),
            Self::Many(many) => AdjustMany::precheck(many, ledger),
            Self::NotLowered { adjust, why } => {
                validate::key(&adjust.key)?;
                require(why.is_about_stock(), "why", "must be a refusal of the stock")?;
                let (key, item) = ledger.item_at_home(&adjust.name)?;
                ledger.check_adjustment_key(key, item, adjust)?;
                ledger.check_key_under_way(adjust).map(|()| Demand::default())
            }
        };
        match checked.as_ref().map_err(Box::as_ref) {
            Err(Answer::Refused(why)) if why.is_about_stock() => Ok(Demand::default()),
            Ok(_) | Err(_) => checked,
        }
    }

    fn demand(plan: &Demand) -> Demand {
        *plan
    }

    fn apply(last: &Box<Self>, _: Demand, ledger: &mut Ledger) -> Answer {
        let (answer, key, names) = match &**last {
            Self::One(adjust) => {
                (Adjust::execute(adjust, ledger), &adjust.key, vec![adjust.name.borrowed()])
            }
            Self::Many(many) => {
                (AdjustMany::execute(many, ledger), &many.key, many.names().collect())
            }
            Self::NotLowered { adjust, why } => {
                (Answer::Refused(why.clone()), &adjust.key, vec![adjust.name.borrowed()])
            }
        };
        let Answer::Refused(why) = &answer else { return answer };
        if !why.is_about_stock() {
            return answer;
        }
        let stored = StoredRefusal::of(why.clone());
        for name in &names {
            ledger.remember_refusal(*name, key, &stored);
        }
        Answer::Refused(stored.among(names.into_iter()))
    }
}

impl Ledger {
    /// Stores a refusal on an item, unless the key has a receipt or a lowering there.
    fn remember_refusal(&mut self, name: NameRef<'_>, key: &str, refusal: &StoredRefusal) {
        let Some((number, item)) = self.named(name) else { return };
        let lowering = item.record.home.as_ref().and_then(|home| home.lowering.as_ref());
        if lowering.is_none_or(|it| it.begin.key != key)
            && self.known_adjustment(item, "", key).is_none()
        {
            let change = RecordedChange::Refused(Box::new(refusal.clone()));
            self.remember_change(number, key, "", change, None);
        }
    }
}
