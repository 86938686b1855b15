//! Copies the log to the collector. A process has one log, so the first of its nodes sends it.

use std::{sync::OnceLock, thread, time::Instant};

use opentelemetry::{InstrumentationScope, logs::LogRecord as _};
use opentelemetry_appender_tracing::layer::OpenTelemetryTracingBridge;
use opentelemetry_sdk::{
    error::OTelSdkResult,
    logs::{LogProcessor, SdkLogRecord, SdkLogger, SdkLoggerProvider},
};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::{Layer, layer::Context, registry::LookupSpan};

use super::{THREAD, queue::Queue};
use crate::{Trace, line_limit::Kinds};

pub(super) type Line = (SdkLogRecord, InstrumentationScope);

static BRIDGE: OnceLock<OpenTelemetryTracingBridge<SdkLoggerProvider, SdkLogger>> = OnceLock::new();

/// The layer that copies, once there is a queue.
#[derive(Default)]
pub(crate) struct ToCollector(Kinds);

pub(super) fn send_to(queue: Queue<Line>) {
    BRIDGE.get_or_init(|| {
        let provider = SdkLoggerProvider::builder().with_log_processor(queue);
        OpenTelemetryTracingBridge::new(&provider.build())
    });
}

impl ToCollector {
    /// Lines are limited as on stderr. Debug lines of the export itself stay here: to send them would cause more.
    fn admits(&self, line: &Metadata<'_>) -> bool {
        if *line.level() > Level::INFO {
            thread::current().name() != Some(THREAD)
        } else {
            self.0.admit(line.callsite(), Instant::now()).is_some()
        }
    }
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for ToCollector {
    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        if let Some(bridge) = BRIDGE.get()
            && self.admits(event.metadata())
        {
            bridge.on_event(event, context);
        }
    }
}

impl LogProcessor for Queue<Line> {
    fn emit(&self, line: &mut SdkLogRecord, scope: &InstrumentationScope) {
        if let Some(span) = Trace::current().context() {
            line.set_trace_context(span.trace_id(), span.span_id(), Some(span.trace_flags()));
        }
        self.push((line.clone(), scope.clone()));
    }

    /// `Export::end` does it.
    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }
}
