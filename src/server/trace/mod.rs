//! OpenTelemetry traces of the requests whose caller marks them as sampled.
//!
//! The node that takes a request exports all its spans. A leader on another node returns its
//! timings with its replies, so the spans share one clock and one rate limit.

mod context;
mod exporter;
mod otlp;
mod recording;

pub(crate) use context::TraceParent;
pub(crate) use exporter::{TraceCounters, Tracer};
pub(crate) use otlp::TracedCall;
pub(crate) use recording::{Recorder, SpanStage, SpanTimings};
