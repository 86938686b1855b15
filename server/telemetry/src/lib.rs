//! Telemetry: the clock, the log, metrics and traces. OpenTelemetry is known only here.
//!
//! An idle node spends nothing on being observable: the thread that writes the log sleeps while there are no lines, and
//! those that carry other rooms' work under a name ([`Thread`]) do nothing else. Start reading at [`Metrics`], then
//! [`Trace`] and [`logging`].

pub mod clock;
mod cpu_budget;
mod gossip_metrics;
mod group_metrics;
mod heap;
pub mod history;
mod instruments;
mod limit_metrics;
mod line_limit;
mod log_metrics;
pub mod logging;
pub mod metrics;
mod network;
pub mod otlp;
mod process;
pub mod profile;
mod rpc_metrics;
mod schedule_metrics;
mod scrub_metrics;
mod stream_trace;
mod table_metrics;
#[cfg(feature = "testing")]
mod testing;
mod thread;
mod tier_metrics;
mod topic_metrics;
mod trace;
pub mod trace_context;
pub mod trace_state;
#[cfg(test)]
mod trace_tests;

pub use cpu_budget::register_cpu_budget;
pub use gossip_metrics::{GossipMetrics, GossipOutcome};
pub use group_metrics::{GroupMetrics, GroupState, Lag};
pub use heap::{AllocatorBytes, Heap};
pub use instruments::{Instruments, Series};
pub use limit_metrics::{Budget, LimitMetrics, Waiting};
pub use log_metrics::LogMetrics;
pub use metrics::{Metrics, NamedMax};
pub use network::{Counted, Plane, Traffic};
pub use rpc_metrics::{RpcMetrics, SERVER_FAULTS, Shed};
pub use schedule_metrics::ScheduleMetrics;
pub use scrub_metrics::ScrubMetrics;
pub use stream_trace::StreamTrace;
pub use table_metrics::TableMetrics;
pub use thread::{Thread, on_each_worker};
pub use tier_metrics::{TierMetrics, TierUsage};
pub use topic_metrics::{Direction, TopicMetrics};
pub use trace::{LINKS_MAX, Span, SpanKind, Trace, Within};
