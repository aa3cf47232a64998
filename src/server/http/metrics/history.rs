//! The metrics of history.

use super::families::Scrape;
use crate::http::health::history::HistoryReport;

pub(super) fn history_metrics(m: &mut Scrape, shards: &[HistoryReport]) {
    m.each(shards, |m, it| {
        m.labelled(&[("shard", &it.shard.to_string())], |m| {
            m.gauge("history_rows", "Filed orders, holds and groups of adjustments", it.filed);
            m.gauge("history_volumes", "Volumes of history", it.volumes);
            m.gauge("history_bytes", "Size of the volumes, without the index", it.history_bytes);
            m.gauge("history_volumes_missing", "Volumes that this node lacks", it.missing);
            m.gauge("history_volumes_unindexed", "Volumes that its index lacks", it.unindexed);
            m.gauge("history_volumes_lost", "Volumes that no member gives", it.lost.len() as u64);
            m.counter("history_damages", "Volumes and indexes found damaged or gone", it.damages);
            m.flag("history_failed", "Whether the files cannot be updated", it.error.is_some());
        });
    });
}
