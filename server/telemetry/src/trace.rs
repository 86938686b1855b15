//! Spans, and the place in a trace where new ones go. Without a collector, or if the sampler says no, both are `None`
//! inside, and nothing is formatted or allocated.
//!
//! While a call is polled, its trace is [`Trace::current`]. Work that goes to another task takes a clone along.

use std::{
    cell::RefCell,
    fmt::Display,
    pin::Pin,
    sync::Arc,
    task::{self, Poll},
};

pub use opentelemetry::trace::SpanKind;
use opentelemetry::{
    Context, KeyValue,
    trace::{Span as _, SpanBuilder, SpanContext, Status, TraceContextExt as _, Tracer as _},
};
use opentelemetry_sdk::trace::{self as sdk, SdkTracer};
use pin_project_lite::pin_project;

use super::{trace_context, trace_state};

/// Most links of a span.
pub const LINKS_MAX: usize = 32;

thread_local! {
    static CURRENT: RefCell<Trace> = const { RefCell::new(Trace::NONE) };
}

/// Where new spans go: nowhere, below a span, or at the root, where each begins a trace that is sampled by itself.
#[derive(Clone, Debug, Default)]
pub struct Trace(Option<Arc<Parent>>);

#[derive(Debug)]
struct Parent {
    tracer: Arc<SdkTracer>,
    /// Without a span at the root.
    context: Context,
    is_adopted: bool,
}

/// A span, which ends when it is dropped.
#[derive(Debug, Default)]
#[must_use]
pub struct Span(Option<Box<(sdk::Span, Arc<Parent>)>>);

impl Trace {
    /// Nowhere.
    pub const NONE: Self = Self(None);

    pub(super) fn root(tracer: SdkTracer) -> Self {
        Self(Some(Arc::new(Parent {
            tracer: Arc::new(tracer),
            context: Context::new(),
            is_adopted: false,
        })))
    }

    /// The trace of the work that this thread does now.
    pub fn current() -> Self {
        // A thread that ends may still log.
        let current = CURRENT.try_with(|current| current.borrow().clone());
        current.unwrap_or_default()
    }

    /// Whether spans go anywhere.
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Whether they go below a span that is recorded.
    pub fn is_sampled(&self) -> bool {
        self.context().is_some_and(|it| it.is_sampled())
    }

    /// Whether the trace began in another process.
    pub fn is_adopted(&self) -> bool {
        self.0.as_ref().is_some_and(|it| it.is_adopted)
    }

    /// Below the span of another process; `None` if spans go nowhere, or `traceparent` is not well-formed.
    pub fn adopt(&self, traceparent: &[u8], tracestate: Option<&[u8]>) -> Option<Self> {
        let here = self.0.as_ref()?;
        let span = trace_context::parse(traceparent)?;
        let state = tracestate.map(trace_state::parse).unwrap_or_default();
        let span = SpanContext::new(
            span.trace_id(),
            span.span_id(),
            span.trace_flags(),
            true,
            state,
        );
        Some(here.below(span, true))
    }

    /// The root of the same node.
    pub(super) fn to_root(&self) -> Self {
        let tracer = self.0.as_ref().map(|it| SdkTracer::clone(&it.tracer));
        tracer.map(Self::root).unwrap_or_default()
    }

    /// Names the span for another process, if it is recorded.
    pub fn traceparent(&self) -> Option<String> {
        let context = self.context().filter(SpanContext::is_sampled)?;
        Some(format!(
            "00-{}-{}-01",
            context.trace_id(),
            context.span_id()
        ))
    }

    /// Goes with [`Trace::traceparent`], if the caller has sent one.
    pub fn tracestate(&self) -> Option<String> {
        let context = self.context().filter(SpanContext::is_sampled)?;
        Some(context.trace_state().header()).filter(|it| !it.is_empty())
    }

    pub(super) fn context(&self) -> Option<SpanContext> {
        let context = self.0.as_ref()?.context.span().span_context().clone();
        context.is_valid().then_some(context)
    }

    /// Begins a span for a step inside the node.
    pub fn span(&self, name: &'static str) -> Span {
        self.span_of(SpanKind::Internal, name)
    }

    /// Begins a span of any kind.
    pub fn span_of(&self, kind: SpanKind, name: &'static str) -> Span {
        Span(self.0.as_ref().and_then(|parent| {
            let builder = SpanBuilder::from_name(name).with_kind(kind);
            let span = parent.tracer.build_with_context(builder, &parent.context);
            span.is_recording()
                .then(|| Box::new((span, Arc::clone(parent))))
        }))
    }

    /// Begins the span `send` or `receive` of a topic, by the semantic conventions for messaging.
    pub fn messaging(&self, operation: &'static str, topic: &str) -> Span {
        // They keep PRODUCER for a span whose context goes into the records, and CONSUMER for one that processes them.
        self.span_of(SpanKind::Client, operation)
            .named(&format_args!("{operation} {topic}"))
            .with("messaging.system", "kelda")
            .with("messaging.operation.name", operation)
            .with("messaging.operation.type", operation)
            .with_text("messaging.destination.name", &topic)
    }

    /// Is the current trace while `work` runs.
    pub fn scope<T>(&self, work: impl FnOnce() -> T) -> T {
        struct Restore(Trace);
        impl Drop for Restore {
            fn drop(&mut self) {
                CURRENT.set(std::mem::take(&mut self.0));
            }
        }
        let _restore = Restore(CURRENT.replace(self.clone()));
        work()
    }

    /// Is the current trace whenever `work` is polled.
    pub fn within<F>(self, work: F) -> Within<F> {
        Within {
            work,
            trace: self,
            span: Span::default(),
        }
    }
}

/// A trace is no part of the value that carries it.
impl PartialEq for Trace {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Trace {}

impl Parent {
    fn below(&self, span: SpanContext, is_adopted: bool) -> Trace {
        Trace(Some(Arc::new(Self {
            tracer: Arc::clone(&self.tracer),
            context: Context::new().with_remote_span_context(span),
            is_adopted,
        })))
    }
}

impl Span {
    /// Where its children go.
    pub fn trace(&self) -> Trace {
        let Some((span, parent)) = self.0.as_deref() else {
            return Trace::NONE;
        };
        parent.below(span.span_context().clone(), parent.is_adopted)
    }

    /// Lasts as long as `work`, whose spans are its children.
    pub fn around<F>(self, work: F) -> Within<F> {
        Within {
            work,
            trace: self.trace(),
            span: self,
        }
    }

    /// With another name.
    pub fn named(self, name: &impl Display) -> Self {
        self.changed(|span| span.update_name(name.to_string()))
    }

    /// With an attribute that is a constant.
    pub fn with(self, key: &'static str, value: &'static str) -> Self {
        self.changed(|span| span.set_attribute(KeyValue::new(key, value)))
    }

    /// With an attribute that is a text.
    pub fn with_text(self, key: &'static str, value: &impl Display) -> Self {
        self.changed(|span| span.set_attribute(KeyValue::new(key, value.to_string())))
    }

    /// With an attribute that is a number.
    pub fn with_number(self, key: &'static str, value: u64) -> Self {
        self.changed(|span| span.set_attribute(KeyValue::new(key, value.cast_signed())))
    }

    /// With links to the first [`LINKS_MAX`] of these; neighbours that are the same get one.
    pub fn linked<'a>(self, others: impl IntoIterator<Item = &'a Trace>) -> Self {
        let others = others
            .into_iter()
            .filter_map(Trace::context)
            .take(LINKS_MAX);
        self.changed(|span| {
            let mut others: Vec<_> = others.collect();
            others.dedup();
            for other in others {
                span.add_link(other, Vec::new());
            }
        })
    }

    /// Ends it as failed.
    pub fn fail(self, error: &impl Display) {
        drop(self.changed(|span| span.set_status(Status::error(error.to_string()))));
    }

    fn changed(mut self, change: impl FnOnce(&mut sdk::Span)) -> Self {
        if let Some((span, _)) = self.0.as_deref_mut() {
            change(span);
        }
        self
    }
}

pin_project! {
    /// See [`Trace::within`] and [`Span::around`].
    #[must_use]
    pub struct Within<F> {
        #[pin]
        work: F,
        trace: Trace,
        span: Span,
    }
}

impl<F: Future> Future for Within<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        this.trace.scope(|| this.work.poll(cx))
    }
}
