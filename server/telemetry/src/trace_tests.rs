//! [`Trace`] and [`StreamTrace`]. `tests/system/operate` looks at the spans that they make.

use std::{
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
};

use futures::FutureExt as _;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};

use super::{StreamTrace, Trace};

const CALLER: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

fn root(sampler: Sampler) -> Trace {
    let provider = SdkTracerProvider::builder().with_sampler(sampler).build();
    Trace::root(provider.tracer("test"))
}

fn caller() -> Trace {
    root(Sampler::AlwaysOn)
        .adopt(CALLER.as_bytes(), None)
        .unwrap()
}

#[test]
fn a_span_that_is_not_recorded_formats_nothing_and_has_no_children() {
    struct Costly;
    impl fmt::Display for Costly {
        fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
            panic!("it was formatted")
        }
    }
    for trace in [Trace::NONE, root(Sampler::AlwaysOff)] {
        let span = trace.span("step").named(&Costly).with_text("key", &Costly);
        assert!(!span.trace().is_on());
        span.fail(&Costly);
    }
    assert!(Trace::NONE.adopt(CALLER.as_bytes(), None).is_none());
}

#[test]
fn a_trace_is_current_only_while_its_work_runs() {
    let mut work = Box::pin(caller().within(async {
        Trace::NONE.scope(|| assert!(!Trace::current().is_on()));
        assert_eq!(Trace::current().traceparent().as_deref(), Some(CALLER));
        std::future::pending::<()>().await;
    }));
    assert_eq!(work.as_mut().now_or_never(), None);
    assert!(!Trace::current().is_on());
    let fails = AssertUnwindSafe(|| caller().scope::<()>(|| panic!("the work fails")));
    assert!(catch_unwind(fails).is_err());
    assert!(!Trace::current().is_on());
}

#[test]
fn a_stream_leaves_the_trace_of_its_caller_after_a_hundred_messages() {
    let mut stream = caller().scope(StreamTrace::current);
    assert!(stream.between("wait").trace().is_sampled());
    for _ in 0..100 {
        assert_eq!(stream.next_message().traceparent().as_deref(), Some(CALLER));
    }
    let later = stream.next_message().span("send").trace().traceparent();
    assert_ne!(later.unwrap()[..35], CALLER[..35]);
    assert!(!stream.between("wait").trace().is_on());
}
