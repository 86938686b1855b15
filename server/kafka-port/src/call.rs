//! The context of a handler: its caller, its budgets, and the record of its failures.

use std::sync::{Arc, Mutex};

use kelda_admission::{Answer, Client, Received, auth::Authorizer, reply::Reply};
use kelda_broker::{Error, Throttle, Throttled, Visibility};
use kelda_kafka::{ErrorCode, RequestHeader};
use kelda_proto::v1::ErrorReason;
use kelda_types::lock::Locked as _;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;

use crate::{Failure, Port, failure, fetch, produce, transactions};

/// The state that handlers keep between the requests of one connection.
pub(crate) struct Connection {
    pub(crate) produce: produce::State,
    pub(crate) fetch: fetch::State,
    pub(crate) transactions: transactions::State,
}

impl Connection {
    pub(crate) fn new(port: &Port) -> Self {
        Self {
            produce: produce::State::default(),
            fetch: fetch::State::default(),
            transactions: transactions::State::new(port.broker.writers().now_ms()),
        }
    }
}

/// One admitted request. The quotas of requests have counted it, except those of its topics.
pub(crate) struct Call {
    pub(crate) header: RequestHeader,
    pub(crate) port: Arc<Port>,
    pub(crate) connection: Arc<Connection>,
    pub(crate) authorizer: Authorizer,
    pub(crate) client: Arc<Client>,
    pub(crate) throttle: Throttle,
    pub(crate) throttled: Arc<Throttled>,
    /// Holds the room of the request until the handler returns or releases it.
    pub(crate) received: Arc<Received>,
    /// Room that the handler keeps here stays taken until the response is written.
    pub(crate) answer: Arc<Answer>,
    /// The connection reads no further request while a call holds this.
    pub(crate) turn: Mutex<Option<OwnedSemaphorePermit>>,
    pub(crate) gone: CancellationToken,
    /// The first failure with each code.
    pub(crate) failures: Mutex<Vec<(ErrorCode, ErrorReason)>>,
}

impl Call {
    /// Lets the next produce of the connection begin. Responses stay in order.
    pub(crate) fn start_next(&self) {
        self.turn.locked().take();
    }

    /// Whether the client is known to have closed its connection. Most handlers are dropped then.
    pub(crate) fn is_client_gone(&self) -> bool {
        self.gone.is_cancelled()
    }

    /// Translates an error of the broker for this caller and API, and reports it.
    pub(crate) fn failed(&self, error: Error) -> Failure {
        let reply = Visibility::of(&self.authorizer).redact(error).reply();
        self.report(Failure::of(self.header.api, &reply), reply.reason())
    }

    /// Reports a failure with a code of the handler's choice. The message names the cause and the cure.
    pub(crate) fn refuse(&self, code: ErrorCode, message: impl Into<String>) -> Failure {
        // A reply cuts its message, which may repeat the client's text.
        let reply = Reply::new(failure::reason_of(code), message);
        let message = reply.message().to_owned();
        self.report(Failure { code, message }, reply.reason())
    }

    fn report(&self, failure: Failure, reason: ErrorReason) -> Failure {
        let mut failures = self.failures.locked();
        // A request may fail in thousands of partitions.
        if failures.iter().all(|(code, _)| *code != failure.code) {
            failures.push((failure.code, reason));
            let principal = self.authorizer.principal();
            self.port
                .report_failure(Some(&self.header), &self.client, principal, &failure);
        }
        failure
    }

    /// The reason of the first failure that is not routine, for the metrics and the audit log.
    pub(crate) fn first_failure(&self) -> Option<ErrorReason> {
        let failures = self.failures.locked();
        let first = failures
            .iter()
            .find(|(code, _)| !failure::is_routine(*code));
        first.map(|(_, reason)| *reason)
    }
}
