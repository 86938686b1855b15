//! The client: connections, configured stubs, and calls that are repeated.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use kelda_proto::limits;
use kelda_proto::v1::cluster_service_client::ClusterServiceClient;
use kelda_proto::v1::consume_service_client::ConsumeServiceClient;
use kelda_proto::v1::group_service_client::GroupServiceClient;
use kelda_proto::v1::produce_service_client::ProduceServiceClient;
use kelda_proto::v1::stats_service_client::StatsServiceClient;
use kelda_proto::v1::table_service_client::TableServiceClient;
use kelda_proto::v1::topic_service_client::TopicServiceClient;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tonic::{Code, Request, Response, Status};

use crate::close::Parts;
use crate::cluster::Cluster;
use crate::connection::{Connections, Pool};
use crate::credentials::{CredentialsVersion, FRESH_FOR};
use crate::error::Error;
use crate::groups::Groups;
use crate::retry::{Backoff, Retry};
use crate::text;
use crate::tls::Tls;
use crate::token::Token;
use crate::topics::Topics;
use crate::transport::{Channel, EXTENSION_MAX, is_soft, soft_timeout};
use crate::wait::Wait;

/// Largest message either way: the largest request, and room for what is around its records.
pub(crate) const MESSAGE_BYTES_MAX: usize = limits::REQUEST_BYTES_MAX + (1 << 20);

/// The transport enforces the deadline that the broker is told too, with an error that does not say so: by then our
/// own, clear one has passed.
const DEADLINE_GRACE: Duration = Duration::from_secs(1);

/// How long an answer may take before it is looked whether the server still serves: one that is cut off from the others may
/// look for them in vain for as long as it is let.
const DOUBT_AFTER: Duration = Duration::from_secs(1);

/// Stands for no limit: a moment that far away can be told.
pub(crate) const FOREVER: Duration = Duration::from_secs(30 * 365 * 86_400);

/// How to reach a cluster.
#[derive(Clone, Debug)]
pub struct Options {
    /// Addresses of nodes, `host:port`. Any node takes any call. The first that says that it can serve is used at once,
    /// and until it does not any more while another one does. Commas or line breaks may join several addresses; white space
    /// and a byte order mark around them do not count. An address may begin with `http://`, or with `https://`, which turns TLS
    /// on for all.
    pub servers: Vec<String>,
    /// Whether further calls and streams take turns on all servers that can serve. Otherwise they use one at a time.
    /// The bare stubs take turns too, and leave a server once a call has lost its connection.
    pub spread: bool,
    /// TLS. None: plain HTTP/2, unless an address begins with `https://`.
    pub tls: Option<Tls>,
    /// A token of the cluster, or a JWT. Without TLS it is sent in the clear.
    pub token: Option<Token>,
    /// How long one attempt to connect may take; with several servers, 8 seconds at most.
    pub connect_timeout: Duration,
    /// How long to wait for the answer to one attempt of a call. A connection that goes silent meanwhile is given up
    /// after `keepalive_timeout`, whatever this says. The wait goes on while a slow link is busy.
    pub request_timeout: Duration,
    /// How long a server may stay silent after a ping, which it gets after a second of silence while an answer is awaited. Any byte
    /// counts, and a far server gets a few round trips more. Too short a time drops the connections to a busy server.
    pub keepalive_timeout: Duration,
    /// How long all attempts of a call or of [`Client::connect`] may take together, and the pauses between them. A producer
    /// goes by its delivery timeout instead, and for a consumer it is how long it may get nowhere. A member uses it for its first join,
    /// and for its last verdicts when it shuts down. The default is [`Options::CALL_TIMEOUT_AUTO`]. For a call, it is a fixed
    /// deadline unless it is that or another [`soft_timeout`].
    pub call_timeout: Duration,
    /// Connections to each server in use, taken in turn. More than one helps only when a single connection's task
    /// is busy all the time. The client adds connections if it has more streams than these can carry.
    pub channels: usize,
    /// How failed calls are repeated.
    pub retry: Retry,
}

impl Options {
    /// As `call_timeout`: a minute, and longer while a slow link is busy. But once a following consumer or a watch has opened, it
    /// outlasts every outage, unless [`Retry::attempts`] is set.
    // The struct can gain no field, so a time that nobody sets stands for it.
    pub const CALL_TIMEOUT_AUTO: Duration = soft_timeout(60);

    /// Whether the user has bounded how long a program waits.
    pub(crate) fn has_time_limit(&self) -> bool {
        self.call_timeout != Self::CALL_TIMEOUT_AUTO && self.call_timeout < FOREVER
    }

    /// Whether a refusal can end while the program runs: a grant can come back, and files can get new credentials.
    pub(crate) fn may_outlast(&self, error: &Error) -> bool {
        let has_files = matches!(self.token, Some(Token::File(_)))
            || self.tls.as_ref().is_some_and(|it| it.identity.is_some());
        error.is_refusal() && (has_files || error.code() == Code::PermissionDenied)
    }

    /// Turns TLS on if an address asks for it.
    pub(crate) fn imply_tls(&mut self) {
        if self.servers.iter().any(|it| it.starts_with("https://")) {
            self.tls.get_or_insert_default();
        }
    }
}

impl Default for Options {
    fn default() -> Self {
        Options {
            servers: vec!["127.0.0.1:8080".to_owned()],
            spread: true,
            tls: None,
            token: None,
            connect_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(30),
            keepalive_timeout: Duration::from_secs(5),
            call_timeout: Options::CALL_TIMEOUT_AUTO,
            channels: 1,
            retry: Retry::default(),
        }
    }
}

/// A connection to a cluster. Clones share it.
#[derive(Clone)]
pub struct Client {
    connections: Arc<Connections>,
    options: Arc<Options>,
    pub(crate) parts: Arc<Parts>,
    /// Each call that fails logs through a clone of it.
    wait: Wait,
}

impl Client {
    /// Connects to the first of the servers that can serve, otherwise to one that answers. While none answers, it tries
    /// again until [`Options::call_timeout`]. It fails at once if every server shows a certificate that it cannot verify.
    ///
    /// # Errors
    /// [`Error::Address`], [`Error::Credentials`], [`Error::Connect`].
    pub async fn connect(options: Options) -> Result<Client, Error> {
        let deadline = Instant::now() + options.call_timeout.min(FOREVER);
        let mut backoff = Backoff::new(options.retry);
        let mut wait = Wait::new("the client");
        let mut error = Error::Connect {
            servers: options.servers.clone(),
            detail: "no answer in time".to_owned(),
        };
        while let Ok(result) = timeout_at(deadline, Client::try_connect(options.clone())).await {
            error = match result {
                Err(error) if error.retryable() && !options.servers.is_empty() => error,
                result => return result.inspect(|_| wait.end()),
            };
            let pause = backoff.next_attempt(None);
            let Some(pause) = pause.filter(|pause| Instant::now() + *pause < deadline) else {
                break;
            };
            wait.note(&error);
            tokio::time::sleep(pause).await;
        }
        Err(error)
    }

    /// As [`Client::connect`], but it tries each server once.
    pub async fn try_connect(mut options: Options) -> Result<Client, Error> {
        for timeout in [
            &mut options.connect_timeout,
            &mut options.request_timeout,
            &mut options.keepalive_timeout,
            &mut options.call_timeout,
        ] {
            *timeout = FOREVER.min(*timeout);
        }
        let servers = text::entries(&options.servers);
        // A list of blanks stays, so that the error shows it.
        if !servers.is_empty() {
            options.servers = servers;
        }
        options.imply_tls();
        let connections = Connections::open(&options).await?;
        Ok(Client {
            connections: Arc::new(connections),
            wait: Wait::new(format!("a call to {}", options.servers.join(", "))),
            options: Arc::new(options),
            parts: Arc::default(),
        })
    }

    /// The options it was made with.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Tells about the cluster, and changes it.
    pub fn cluster(&self) -> Cluster {
        Cluster::new(self.clone())
    }

    /// Manages topics.
    pub fn topics(&self) -> Topics {
        Topics::new(self.clone())
    }

    /// Manages consumer groups and their dead letters.
    pub fn groups(&self) -> Groups {
        Groups::new(self.clone())
    }

    /// The bare stub, on one of the connections. Its calls are not repeated.
    pub fn group_service(&self) -> GroupServiceClient<Channel> {
        group_service(self.pool().channel())
    }

    /// The bare stub, on one of the connections. Its calls are not repeated.
    pub fn produce_service(&self) -> ProduceServiceClient<Channel> {
        produce_service(self.pool().channel())
    }

    /// The bare stub, on one of the connections. Its calls are not repeated.
    pub fn consume_service(&self) -> ConsumeServiceClient<Channel> {
        consume_service(self.pool().channel())
    }

    /// The bare stub, on one of the connections. Its calls are not repeated.
    pub fn topic_service(&self) -> TopicServiceClient<Channel> {
        topic_service(self.pool().channel())
    }

    /// The bare stub, on one of the connections. Its calls are not repeated.
    pub fn cluster_service(&self) -> ClusterServiceClient<Channel> {
        cluster_service(self.pool().channel())
    }

    /// The bare stub, on one of the connections. Its calls are not repeated.
    pub fn stats_service(&self) -> StatsServiceClient<Channel> {
        StatsServiceClient::new(self.pool().channel()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The bare stub, on one of the connections. Its calls are not repeated.
    pub fn table_service(&self) -> TableServiceClient<Channel> {
        table_service(self.pool().channel())
    }

    /// The connections to use next.
    pub(crate) fn pool(&self) -> Arc<Pool> {
        self.connections.current()
    }

    /// Connections to the next server, when those of generation `failed` did.
    pub(crate) async fn replace(&self, failed: u64) -> Result<Arc<Pool>, Error> {
        self.connections.replace(failed).await
    }

    /// The version of the credentials, which an attempt notes for [`Client::renew`].
    pub(crate) fn credentials_version(&self) -> CredentialsVersion {
        self.connections.credentials.version(FRESH_FOR)
    }

    /// The error of an attempt that began with the credentials `used`: a retryable one, if they were refused and have changed.
    pub(crate) fn renew(&self, error: Error, used: CredentialsVersion) -> Error {
        let credentials = &self.connections.credentials;
        if error.code() == Code::Unauthenticated && credentials.version(Duration::ZERO) != used {
            return Error::TokenRenewed;
        }
        error
    }

    /// A request with the latest deadline that a slow link can give its attempt. The client cancels the attempt when it gives up sooner.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let extended = match self.options.call_timeout {
            soft if is_soft(soft) => EXTENSION_MAX,
            fixed => fixed.min(EXTENSION_MAX),
        };
        request.set_timeout(self.options.request_timeout.max(extended) + DEADLINE_GRACE);
        request
    }

    /// Makes a call, and repeats it while that may help.
    pub(crate) async fn call<T, F, Answer>(&self, attempt: F) -> Called<T>
    where
        F: FnMut(Channel) -> Answer,
        Answer: Future<Output = Result<Response<T>, Status>>,
    {
        self.call_with(Repeat::Always, attempt).await
    }

    /// As [`Client::call`], also for a call that is not idempotent.
    pub(crate) async fn call_with<T, F, Answer>(&self, repeat: Repeat, mut attempt: F) -> Called<T>
    where
        F: FnMut(Channel) -> Answer,
        Answer: Future<Output = Result<Response<T>, Status>>,
    {
        let limit = self.options.call_timeout;
        let mut deadline = Instant::now() + limit;
        let mut backoff = Backoff::new(self.options.retry);
        let mut unsure = false;
        let mut said = None;
        // Seldom needed, and large for every call to carry along.
        let mut wait: Option<Box<Wait>> = None;
        let mut pool = self.pool();
        loop {
            let credentials = self.credentials_version();
            let (channel, began_at) = (pool.channel(), Instant::now());
            let answer = tokio::select! {
                biased;
                answer = attempt(channel.clone()) => answer.map(Response::into_inner).map_err(Error::from),
                error = self.give_up(&pool, &channel, deadline) => Err(error),
            };
            let error = match answer {
                Ok(answer) => {
                    if let Some(wait) = &mut wait {
                        wait.end();
                    }
                    return Called {
                        result: Ok(answer),
                        unsure,
                    };
                }
                Err(error) => self.renew(error, credentials),
            };
            // A transfer that has used the time up must not cost the call its retries. An attempt that has timed out has had them.
            if is_soft(limit) && channel.is_congested() && !matches!(error, Error::Timeout { .. }) {
                deadline += began_at.elapsed();
            }
            let pause = backoff.next_attempt(error.retry_after());
            let helps = error.retryable() && (repeat == Repeat::Always || !error.indefinite());
            let pause = pause.filter(|pause| helps && Instant::now() + *pause < deadline);
            let Some(pause) = pause else {
                return Called {
                    result: Err(error.after(said, limit)),
                    unsure,
                };
            };
            unsure |= error.indefinite();
            wait.get_or_insert_with(|| Box::new(self.wait.clone()))
                .note(&error);
            tokio::time::sleep(pause).await;
            if error.blames_server() {
                // If none answers, the attempt on the old connections says so, and counts.
                pool = self.replace_by(deadline, &pool).await.unwrap_or(pool);
            }
            if !matches!(error, Error::Timeout { .. }) {
                said = Some(error);
            }
        }
    }

    /// Boxed, as it is seldom needed, and large for every call to carry along.
    fn replace_by(
        &self,
        deadline: Instant,
        pool: &Pool,
    ) -> Pin<Box<dyn Future<Output = Option<Arc<Pool>>> + Send + '_>> {
        let replacing = timeout_at(deadline, self.replace(pool.generation));
        Box::pin(async { replacing.await.ok()?.ok() })
    }

    /// Waits until it turns out that the server of `pool`, which owes an answer, cannot serve while another one can. For
    /// ever if it can.
    pub(crate) async fn outdone(&self, pool: &Pool) -> Error {
        loop {
            tokio::time::sleep(DOUBT_AFTER).await;
            // Seldom needed, and large for every call to carry along.
            if Box::pin(self.connections.is_outdone(pool)).await {
                return Error::Timeout { after: DOUBT_AFTER };
            }
        }
    }

    /// Opens a stream within `time`, or later on a slow link, on other connections than those of generation `failed`. Also returns the generation
    /// of those it used.
    pub(crate) async fn open<T, Opening>(
        &self,
        failed: Option<u64>,
        time: Duration,
        open: impl FnOnce(Arc<Channel>) -> Opening,
    ) -> (u64, Result<T, Error>)
    where
        Opening: Future<Output = Result<T, Error>>,
    {
        let after = self.options.request_timeout.min(time);
        let end = Instant::now() + after;
        let pool = match failed {
            Some(failed) => match timeout_at(end, self.replace(failed)).await {
                Ok(Ok(pool)) => pool,
                Ok(Err(error)) => return (failed, Err(error)),
                Err(_) => return (failed, Err(Error::Timeout { after })),
            },
            None => self.pool(),
        };
        let channel = pool.stream_channel();
        let silence = async {
            sleep_until(end).await;
            channel.extension(after).await
        };
        let opened = tokio::select! {
            biased;
            opened = open(Arc::clone(&channel)) => opened,
            error = self.outdone(&pool) => Err(error),
            error = silence => Err(error),
        };
        (pool.generation, opened)
    }

    /// Waits until an attempt should end without its answer.
    async fn give_up(&self, pool: &Pool, channel: &Channel, deadline: Instant) -> Error {
        let (after, limit) = (self.options.request_timeout, self.options.call_timeout);
        let late = async {
            let left = deadline.saturating_duration_since(Instant::now());
            if let Ok(error) = timeout(after.min(left), self.outdone(pool)).await {
                return error;
            }
            let after = if left <= after { limit } else { after };
            channel.extension(after).await
        };
        if is_soft(limit) {
            return late.await;
        }
        let ended = timeout_at(deadline, late).await;
        ended.unwrap_or(Error::Timeout { after: limit })
    }
}

/// When a call that failed with a retryable error is made again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repeat {
    Always,
    /// Only if it certainly had no effect.
    IfRefused,
}

/// How a call went.
pub(crate) struct Called<T> {
    /// Answer or last error.
    pub(crate) result: Result<T, Error>,
    /// An earlier attempt failed in a way that leaves open whether it took effect.
    pub(crate) unsure: bool,
}

pub(crate) fn produce_service(channel: Channel) -> ProduceServiceClient<Channel> {
    ProduceServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn cluster_service(channel: Channel) -> ClusterServiceClient<Channel> {
    ClusterServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn consume_service(channel: Channel) -> ConsumeServiceClient<Channel> {
    ConsumeServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn group_service(channel: Channel) -> GroupServiceClient<Channel> {
    GroupServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn table_service(channel: Channel) -> TableServiceClient<Channel> {
    TableServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn topic_service(channel: Channel) -> TopicServiceClient<Channel> {
    TopicServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}
