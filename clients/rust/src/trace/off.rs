//! No spans.

use kelda_proto::v1::LogRecord;

use crate::error::Error;
use crate::member::Job;
use crate::producer::{Delivery, RecordPosition};

pub(crate) enum Sending {}

impl Sending {
    pub(crate) fn start(_topic: &str, _: &LogRecord) -> Option<(Sending, LogRecord)> {
        None
    }

    pub(crate) fn end(self, _: Result<RecordPosition, &Error>) {
        match self {}
    }

    pub(crate) fn end_with(self, _: Result<&Delivery, &Error>) {
        match self {}
    }
}

pub(crate) struct Processing;

impl Processing {
    pub(crate) fn start(_group: &str, _: &Job) -> Processing {
        Processing
    }

    pub(crate) fn within<T>(&self, call: impl FnOnce() -> T) -> T {
        call()
    }

    pub(crate) fn around<F: Future>(self, work: F) -> F {
        work
    }
}
