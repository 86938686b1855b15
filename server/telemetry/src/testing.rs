//! Traces for the tests of other crates.

use opentelemetry::trace::TracerProvider as _;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};

use crate::Trace;

const CALLER: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

impl Trace {
    /// A sampled trace whose caller has sent this `tracestate`.
    pub fn sampled_with(tracestate: &str) -> Self {
        let provider = SdkTracerProvider::builder().with_sampler(Sampler::AlwaysOn);
        Self::root(provider.build().tracer("test"))
            .adopt(CALLER.as_bytes(), Some(tracestate.as_bytes()))
            .expect("the caller's header is well formed")
    }
}
