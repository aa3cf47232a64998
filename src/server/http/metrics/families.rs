//! Collects metric values by family and encodes them as Prometheus text.

use std::fmt::{Display, Error};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use crate::shard::Histogram;

type Labels = Vec<(&'static str, String)>;

#[derive(Debug)]
enum MetricValue {
    Counter(f64),
    Gauge(f64),
    Histogram(Histogram),
}

#[derive(Debug)]
struct Family {
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    series: Vec<(Labels, MetricValue)>,
}

/// The values of one scrape. Names get the prefix `holdfast_`, and counters the suffix `_total`.
#[derive(Debug, Default)]
pub(super) struct Scrape {
    families: Vec<Family>,
    /// The labels of the values that are being added.
    labels: Labels,
    /// Set while families are declared without values.
    declares_only: bool,
}

impl Scrape {
    /// Attaches labels to every value that `add` adds.
    pub(super) fn labelled(
        &mut self,
        labels: &[(&'static str, &str)],
        add: impl FnOnce(&mut Self),
    ) {
        let outer = self.labels.len();
        self.labels.extend(labels.iter().map(|(name, value)| (*name, (*value).to_owned())));
        add(self);
        self.labels.truncate(outer);
    }

    /// Calls `add` for each item. Without items, the families still get `HELP` and `TYPE` lines.
    pub(super) fn each<T: Default>(&mut self, items: &[T], add: impl Fn(&mut Self, &T)) {
        items.iter().for_each(|item| add(self, item));
        if items.is_empty() {
            let outer = std::mem::replace(&mut self.declares_only, true);
            add(self, &T::default());
            self.declares_only = outer;
        }
    }

    /// As [`Scrape::each`], for values that differ in one label.
    pub(super) fn by<L: Display + Default, T: Default>(
        &mut self,
        label: &'static str,
        rows: &[(L, T)],
        add: impl Fn(&mut Self, &T),
    ) {
        self.each(rows, |scrape, (name, value)| {
            scrape.labelled(&[(label, &name.to_string())], |scrape| add(scrape, value));
        });
    }

    pub(super) fn counter(&mut self, name: &'static str, help: &'static str, value: u64) {
        self.add(name, help, MetricType::Counter, MetricValue::Counter(value as f64));
    }

    pub(super) fn gauge(&mut self, name: &'static str, help: &'static str, value: u64) {
        self.float(name, help, value as f64);
    }

    /// Adds a gauge that is 1 or 0.
    pub(super) fn flag(&mut self, name: &'static str, help: &'static str, value: bool) {
        self.gauge(name, help, value.into());
    }

    /// Adds a gauge in seconds from a value in milliseconds.
    pub(super) fn millis(&mut self, name: &'static str, help: &'static str, ms: u64) {
        self.float(name, help, ms as f64 / 1e3);
    }

    /// Adds a gauge with a fractional value.
    pub(super) fn float(&mut self, name: &'static str, help: &'static str, value: f64) {
        self.add(name, help, MetricType::Gauge, MetricValue::Gauge(value));
    }

    pub(super) fn histogram(&mut self, name: &'static str, help: &'static str, value: &Histogram) {
        self.add(name, help, MetricType::Histogram, MetricValue::Histogram(value.clone()));
    }

    fn add(
        &mut self,
        name: &'static str,
        help: &'static str,
        kind: MetricType,
        value: MetricValue,
    ) {
        let series = (!self.declares_only).then(|| (self.labels.clone(), value));
        match self.families.iter_mut().find(|family| family.name == name) {
            Some(family) => family.series.extend(series),
            None => self.families.push(Family { name, help, kind, series: Vec::from_iter(series) }),
        }
    }

    pub(super) fn into_text(self) -> Result<String, Error> {
        let mut registry = Registry::with_prefix("holdfast");
        registry.register_collector(Box::new(self));
        let mut text = String::new();
        prometheus_text::encode(&mut text, &registry)?;
        Ok(text)
    }
}

impl Collector for Scrape {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), Error> {
        for Family { name, help, kind, series } in &self.families {
            let mut family = encoder.encode_descriptor(name, help, None, *kind)?;
            for (labels, value) in series {
                let mut row = family.encode_family(labels)?;
                match value {
                    MetricValue::Counter(n) => row.encode_counter::<NoLabelSet, _, f64>(n, None)?,
                    MetricValue::Gauge(value) => row.encode_gauge(value)?,
                    MetricValue::Histogram(histogram) => {
                        let bounds = histogram.bounds.iter().copied().chain([f64::INFINITY]);
                        let counts = histogram.counts.iter().copied().chain(std::iter::repeat(0));
                        let buckets: Vec<(f64, u64)> = bounds.zip(counts).collect();
                        let count = buckets.iter().map(|(_, n)| n).sum();
                        row.encode_histogram::<NoLabelSet>(histogram.sum, count, &buckets, None)?;
                    }
                }
            }
        }
        Ok(())
    }
}
