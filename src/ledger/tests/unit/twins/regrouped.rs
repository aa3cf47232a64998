//! A history that goes on through two regroups, with moved items under the rule `tenant`.

use super::*;

/// The result of a retry or of a read by id, without the shards that it names.
fn outline(answer: Option<&HoldView>) -> String {
    let lines = answer.map(|it| Vec::from_iter(it.lines().iter().map(|line| line.site.bucket)));
    let wait = answer.and_then(|it| it.facts.as_ref()).map(|it| (&it.units, &it.wait));
    format!("{:?} {lines:?} {wait:?}", answer.map(|it| HoldView { facts: None, ..it.clone() }))
}

impl Market {
    /// Reads every hold by its id, and repeats every command that has a receipt.
    fn old_answers(&self, past: &[Command]) -> Vec<String> {
        let ledgers = || self.shards.iter().map(|it| &it.running);
        let by_id = self
            .holds
            .iter()
            .map(|(_, hold)| ledgers().find_map(|it| it.hold_view(&hold.id, &hold.name.tenant)));
        let retries = past.iter().filter(|it| it.scope().is_keyed()).map(|command| {
            ledgers().find_map(|it| match it.precheck(command) {
                // A cart's shard may hear of a cancellation through the regroup.
                Precheck::Answer(Answer::Hold { hold, .. }) if !self.is_doomed(&hold) => Some(hold),
                _ => None,
            })
        });
        by_id.chain(retries).map(|hold| outline(hold.as_deref())).collect()
    }

    pub(super) fn regroup(&mut self) {
        (0..SHARDS).for_each(|shard| _ = self.send(ShardId(shard), Command::Advance));
        let past = Vec::from_iter(self.shards.iter().flat_map(|it| it.past.clone()));
        let before = self.old_answers(&past);
        let old = self.shards.drain(..).map(|it| it.running).collect();
        for mut running in regroup(old, SHARDS, &|_, _| ()).expect("no item changes") {
            running.record_events();
            let (running_pages, shard) = (whole(&mut running), running.context.shard);
            // Messages between shards do not outlive their cluster.
            let past = past.iter().filter(|it| it.scope().is_keyed()).cloned().collect();
            let mut twins = Twins { running, running_pages, past, ..Twins::new(shard) };
            twins.reload(PageSource::Whole);
            self.shards.push(twins);
        }
        for (before, after) in before.iter().zip(self.old_answers(&past)) {
            assert_eq!(*before, after);
        }
        for (shard, hold) in &mut self.holds {
            let has = |it: &&Twins| it.running.hold_view(&hold.id, &hold.name.tenant).is_some();
            *shard = self.shards.iter().find(has).map_or(*shard, Twins::shard);
        }
    }
}

#[test]
fn regrouped_ledgers_keep_their_ids_and_retries_and_go_on_with_every_feature() {
    let seeds = kit::cases(2);
    for seed in 1..=seeds {
        let first = STEPS * (4 + seed as usize % 3) / 10;
        compare_twins(seed, &[first, STEPS * 9 / 10], &mut BTreeMap::new());
    }
}
