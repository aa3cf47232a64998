//! The checks after every entry.

use super::model::RegionModel;
use super::shop::CameraShop;
use super::*;

/// The most units that each region can buy at once. A closed region has 0.
pub(super) struct Reach(pub(super) Vec<u64>);

fn open_regions(model: &RegionModel) -> impl Iterator<Item = usize> {
    (0..model.regions.len()).filter(|region| !model.regions[*region].is_closed)
}

impl CameraShop {
    /// Asks the gate for ever more units, from `least` on. Returns the most that it admits.
    fn most_units(&self, ledger: &Ledger, region: usize, least: u64) -> Result<u64, String> {
        let refusal = |units| match ledger.precheck(&self.placement(ledger, region, units)) {
            Precheck::Admit(_) => None,
            Precheck::Answer(answer) => Some((units, answer)),
        };
        let (units, answer) = (least.max(1)..).find_map(refusal).expect("stock is finite");
        let most = units - 1;
        let name = REGIONS[region];
        ensure!(most >= least, "{name} cannot buy {least}: {answer:?}");
        let is_exact = match answer {
            Answer::Refused(SoldOut { .. }) => most == 0,
            Answer::Refused(InsufficientStock { available }) => most == available && most > 0,
            _ => false,
        };
        ensure!(is_exact, "{name} can buy {most}, and one more gets {answer:?}");
        Ok(most)
    }

    /// Checks the law for each region.
    pub(super) fn check_reach(&self, model: &RegionModel) -> Result<Reach, String> {
        let mut reach = vec![0; model.regions.len()];
        for region in open_regions(model) {
            let least = model.beyond_other_floors(region);
            let most = least.max(model.need(region).min(model.free()));
            reach[region] = self.most_units(&self.shop.ledger, region, least)?;
            ensure!(
                reach[region] <= most,
                "{} can buy {}, not {most}",
                REGIONS[region],
                reach[region]
            );
        }
        let is_open = open_regions(model).next().is_some();
        let together: u64 = reach.iter().sum();
        ensure!(!is_open || together >= model.free(), "the regions can only buy {reach:?}");
        Ok(Reach(reach))
    }

    /// Lets each region in turn buy all that it can, on a ledger that is loaded from the pages.
    pub(super) fn check_sell_out(&mut self, model: &RegionModel) -> Judged {
        let mut ledger = reloaded(&mut self.shop.plain.ledger);
        let mut bought = Vec::new();
        for region in open_regions(model) {
            let units = self.most_units(&ledger, region, 0)?;
            if units > 0 {
                let placement = vec![self.placement(&ledger, region, units)];
                let answers =
                    kit::apply_in(self.shop.version, &mut ledger, self.shop.now, placement);
                ensure!(matches!(answers[0], Answer::Hold { .. }), "admitted, then {answers:?}");
            }
            bought.push(units);
        }
        let is_sold_out = bought.is_empty() || bought.iter().sum::<u64>() == model.free();
        ensure!(is_sold_out, "the open regions bought {bought:?} of {}", model.free());
        Ok(())
    }

    /// Returns the units that have left a bucket and not reached the next.
    pub(super) fn in_transit(&self) -> u64 {
        let pairs = Vec::from_iter(self.levels().into_iter().flat_map(|level| level.pairs));
        pairs.iter().map(|it| it.sent).sum::<u64>()
            - pairs.iter().map(|it| it.accepted).sum::<u64>()
    }

    /// Checks the audit. An item that `is_settled` also leaves its leader nothing to do.
    pub(super) fn check_audit(&self, is_settled: bool) -> Judged {
        let ledger = &self.shop.ledger;
        let Found::Audit(audit) = ledger.run_query(&Query::Audit(named(ITEM))) else {
            return Err("the item has no audit".into());
        };
        ensure!(audit.buckets.iter().all(|bucket| bucket.holds), "{audit:?}");
        if !is_settled {
            return Ok(());
        }
        let units: u64 = audit.buckets.iter().map(|it| it.available + it.held + it.sold).sum();
        ensure!(audit.total == Some(units), "the buckets have {units} units: {audit:?}");
        let levels = self.levels();
        ensure!(levels.iter().all(Level::is_settled), "units are in transit: {levels:?}");
        ensure!(ledger.buckets.values().all(|it| it.stock.pledged() == 0), "units are pledged");
        Ok(())
    }

    /// Compares the figures that a shop reads with those of the model.
    pub(super) fn check_figures(&self, model: &RegionModel, free: u64) -> Judged {
        let stock = self.shop.stock("t", ITEM);
        let each =
            |figure: fn(&BucketStock) -> u64| Vec::from_iter(stock.buckets.iter().map(figure));
        let shown = [each(|it| it.available), each(|it| it.held), each(|it| it.sold)];
        let wanted = [vec![free], model.each(RegionModel::held), model.each(RegionModel::sold)];
        let sum = |units: &Vec<u64>| units.iter().sum::<u64>();
        let has_regions = stock.buckets.len() > 1 && !model.is_collapsed;
        let is_right = shown.each_ref().map(sum) == wanted.each_ref().map(sum)
            && (!has_regions || shown[1..] == wanted[1..]);
        ensure!(is_right, "available, held and sold are {shown:?}, not {wanted:?}");

        let facts = stock.facts.expect("a local read has facts");
        ensure!(facts.shipped == model.shipped(), "{} have shipped: {facts:?}", model.shipped());
        let shelf = model.allowance.map(|allowance| {
            let real = model.units - allowance;
            let shipped = model.shipped();
            let short = (model.all_taken() as i64 - real).max(0).unsigned_abs();
            ShelfFigures { shipped, on_hand: real - shipped as i64, allowance, short }
        });
        ensure!(facts.shelf == shelf, "the shelf is {:?}, not {shelf:?}", facts.shelf);
        Ok(())
    }
}

/// Checks that the quotas fit the total, and that floors have fallen only as far as it forces.
pub(super) fn check_plans(item: &ItemView, model: &RegionModel) -> Judged {
    let plans = Vec::from_iter(item.regions.values());
    let quotas: u64 = plans.iter().map(|plan| plan.quota).sum();
    let fits = quotas <= item.total && plans.iter().all(|plan| plan.floor <= plan.quota);
    ensure!(fits, "{plans:?} do not fit a total of {}", item.total);
    let floors = Vec::from_iter(plans.iter().map(|plan| plan.floor));
    let wanted = Vec::from_iter(model.regions.iter().map(|region| region.floor));
    let is_right = floors.iter().sum::<u64>() == item.total.min(wanted.iter().sum())
        && floors.iter().zip(&wanted).all(|(floor, wanted)| floor <= wanted);
    ensure!(is_right, "the floors {wanted:?} became {floors:?}, at a total of {}", item.total);
    Ok(())
}

impl Reach {
    /// Returns the units of each floor that its region has taken, or that no other one can buy.
    pub(super) fn secured(&self, model: &RegionModel) -> Vec<u64> {
        let together: u64 = self.0.iter().sum();
        let of_region = |region: usize| {
            let exclusive = model.free().saturating_sub(together - self.0[region]);
            let own = if model.can_fill_floors() { model.need(region) } else { exclusive };
            model.regions[region].floor.min(model.taken(region) + own)
        };
        (0..self.0.len()).map(of_region).collect()
    }

    /// Checks that each floor still has the units that it had `secured`.
    pub(super) fn check_kept(&self, model: &RegionModel, secured: &[u64]) -> Judged {
        for region in open_regions(model).filter(|region| *region < secured.len()) {
            let had = secured[region].min(model.regions[region].floor);
            let has = model.taken(region) + self.0[region];
            ensure!(has >= had, "the floor of {} had {had}, and has {has}", REGIONS[region]);
        }
        Ok(())
    }
}
