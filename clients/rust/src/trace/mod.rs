//! Spans and `traceparent`. `on` has them; `off` stands in for it without the feature `opentelemetry`.

#[cfg(not(feature = "opentelemetry"))]
mod off;
#[cfg(feature = "opentelemetry")]
mod on;

#[cfg(not(feature = "opentelemetry"))]
pub(crate) use off::{Processing, Sending};
#[cfg(feature = "opentelemetry")]
pub(crate) use on::{Processing, Sending};
