//! A scarce item whose three regions share its home shard, so that its buyers borrow.

use super::*;

pub(super) const REGIONS: [&str; 3] = ["default", "eu", "us"];
/// The quota of each region at the creation.
const QUOTA: u64 = 4;

impl Market {
    pub(super) fn create_with_local_regions(&mut self, mut define: Define) {
        let mut shards = BTreeMap::new();
        let home = self.home(&define.name);
        for region in REGIONS {
            let plan = RegionPlan { quota: QUOTA, floor: self.below(QUOTA), buckets: 1 };
            define.regions.insert(region.into(), plan);
            shards.insert(region.into(), vec![home]);
        }
        define.total = Some(3 * QUOTA);
        let answer = self.send(home, Command::DefineSpread(DefineSpread { define, shards }));
        assert!(matches!(answer, Answer::Item { .. }), "{answer:?}");
    }

    /// Moves the floors, or changes the total in one region.
    pub(super) fn operate_local_regions(&mut self, item: &ItemView) {
        let name = item.name.clone();
        let key = format!("a{}", self.below(12));
        let units = 1 + self.below(3);
        let region = self.pick(&item.region_list).ordinal;
        let command = if self.chance(3) {
            let mut regions = item.regions.clone();
            regions.values_mut().for_each(|plan| plan.floor = self.below(plan.quota + 1));
            let (item, if_revision, shards) = (item.number, item.revision, BTreeMap::new());
            Command::SetLayout(SetLayout { name, item, if_revision, regions, shards })
        } else {
            let (change, protect) = self.pick(&[
                (Change::RaiseIn { units, region }, None),
                (Change::RaiseIn { units, region }, Some(Protection::default())),
                (Change::LowerIn { units, region }, None),
            ]);
            let reason = "van".into();
            Command::Adjust(Adjust { name, key, change, reason, only_free: false, protect })
        };
        self.at_home(Goods::Local, command);
    }
}
