//! `kelda push`: a queue worker that delivers each record as a webhook.

mod credentials;
mod handler;
mod headers;
mod message;
mod outcome;
mod pace;
pub(super) mod parse;
mod receiver;
#[cfg(test)]
mod tests;

use std::{path::PathBuf, sync::Arc, time::Duration};

use clap::Args;
use kelda_client::{Client, MemberOptions};
use kelda_proto::v1::{ErrorReason, GroupMode, StartPosition, SubscribeHello};

use self::{
    credentials::{CredentialOptions, Reloaded},
    handler::{Handler, Shared},
    message::MessageOptions,
    receiver::Receiver,
};
use crate::{
    client::ClientOptions,
    commands::{
        consume::decoder::{Decoder, ValueOptions},
        group::{Mode, QueueOptions},
        options::{ProxyOption, filter},
        worker::{Attempts, Control, Membership, Work, Worker},
    },
    failure::Failure,
    output::write_stderr,
    parse::{duration::duration, start::start},
};

const URL_VARIABLE: &str = "KELDA_WEBHOOK_URL";
/// No flags stand for these two, so that no secret is in a list of processes.
const SECRET_VARIABLE: &str = "KELDA_WEBHOOK_SECRET";
const HEADERS_VARIABLE: &str = "KELDA_WEBHOOK_HEADERS";
/// The variables that only this command reads.
pub(crate) const VARIABLES: [&str; 3] = [URL_VARIABLE, SECRET_VARIABLE, HEADERS_VARIABLE];

/// With the default delays, these take a day. The broker's default gives up after 15 seconds.
const ATTEMPTS: i32 = 300;
const REQUEST_TIME_MAX: Duration = Duration::from_secs(60 * 60);

const EXAMPLES: &str = "\
Examples:
  kelda secrets webhook hook.secret
  kelda push orders --group shop --to https://shop.example/hooks --secret-file hook.secret
  kelda push orders --group crm --to http://localhost:3000/ --mode queue-by-key --from latest";

/// Deliver each record of a topic to a URL by POST, as a webhook
///
/// It is a worker of a queue, and runs until it is stopped. The body is the record's value, as JSON if the topic has a schema.
/// Requests are signed as Standard Webhooks specifies. A record may arrive more than once, always with the same webhook-id.
///
/// A 2xx status acknowledges the record. After any other, the queue retries it, and finally makes it a dead letter with the status
/// and the start of the response. No redirect is followed. While the receiver accepts other records, 400, 413, 415, 422 and 431 make
/// a dead letter at once. After 429 or 503, all requests wait for Retry-After. 410 ends the worker. While there is no connection
/// to the receiver, records wait and use no attempts.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, mut_arg("attempts_max", |it| it.help(
    "A record becomes a dead letter after this many failed requests [default: as the queue does; 300 for a new one, which take a day]"
)))]
pub(crate) struct Push {
    /// Name of the topic; a consumer group that exists knows its topics
    topic: Option<String>,
    /// Join this queue, and create it if there is none; each receiver needs its own
    #[arg(long, short, value_name = "NAME")]
    group: String,
    /// The http or https URL of the receiver
    #[arg(long, value_name = "URL", env = URL_VARIABLE, hide_env_values = true)]
    to: String,
    /// Trust the CAs, or the self-signed certificate, in this PEM file instead of the system's CAs
    #[arg(long, value_name = "FILE")]
    receiver_ca_file: Option<PathBuf>,
    #[command(flatten)]
    proxy: ProxyOption,
    /// queue-by-key keeps the records of each key in order; log is not possible [default: as the queue does; queue for a new one]
    #[arg(long, value_enum, ignore_case = true, hide_possible_values = true)]
    mode: Option<Mode>,
    /// Position to start from in a topic that is new to the queue: earliest, latest, an offset, an age such as 10m, or a time such
    /// as @2026-01-31T12:00:00Z [default: earliest]
    #[arg(long, value_name = "POSITION", value_parser = start, allow_hyphen_values = true)]
    from: Option<StartPosition>,
    /// Deliver only the records for which this CEL expression is true; it is a setting of the queue, as with `kelda consume`
    #[arg(long, value_name = "EXPRESSION", value_parser = filter)]
    filter: Option<String>,
    /// Send up to this many requests at a time
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=256))]
    concurrency: u16,
    /// Give up a request after this time, from the name lookup to the response, as a failed attempt
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = request_time)]
    request_timeout: Duration,
    /// Make a record a dead letter at once if the response has this status, such as 404; may be repeated
    #[arg(long = "reject-status", value_name = "N", value_parser = clap::value_parser!(u16).range(300..=599))]
    reject_statuses: Vec<u16>,
    /// End when no record is left; fail if the queue is stalled, or the receiver cannot be reached for --request-timeout
    #[arg(long)]
    until_done: bool,
    /// The default; `consume` needs this flag for it
    #[arg(long, short, hide = true, conflicts_with = "until_done")]
    follow: bool,
    #[command(flatten)]
    credentials: CredentialOptions,
    #[command(flatten)]
    message: MessageOptions,
    #[command(flatten)]
    values: ValueOptions,
    #[command(flatten)]
    membership: Membership,
    #[command(flatten)]
    queue: QueueOptions,
}

impl Push {
    pub(crate) async fn run(mut self, options: &ClientOptions) -> Result<(), Failure> {
        if self.mode == Some(Mode::Log) {
            return Err(Failure::usage(
                "push needs a queue: give --mode queue or --mode queue-by-key",
            ));
        }
        let receiver = Receiver::new(
            &self.to,
            self.receiver_ca_file.as_deref(),
            self.request_timeout,
            &self.proxy.proxies()?,
        )?;
        let credentials = Reloaded::new(self.credentials.clone())?;
        self.warn(&receiver, &credentials);
        let follows = self.follow || !self.until_done;
        let client = match follows {
            true => options.wait_for_broker().await?,
            false => options.connect().await?,
        };
        let (hello, has_few_attempts) = Box::pin(self.hello(&client)).await?;
        let handler = Arc::new(Handler {
            receiver,
            credentials,
            decoder: Decoder::new(&client, self.values).patient(follows),
            options: self.message,
            reject_statuses: self.reject_statuses,
            // A user who has chosen few attempts wants dead letters soon.
            slows_down: !has_few_attempts,
            patience: (!follows).then_some(self.request_timeout),
            attempts: Attempts::new(client.groups(), &self.group),
            control: Control::default(),
            shared: Shared::new(),
        });
        let worker = Worker {
            client: &client,
            hello,
            options: MemberOptions {
                concurrency: self.concurrency.into(),
                ..self.membership.options()
            },
            queue: &self.queue,
            work: Work::Requests,
            follows,
            outlasts_refusals: follows && !options.is_timeout_given,
        };
        let handle = |job, context| Arc::clone(&handler).handle(job, context);
        Box::pin(worker.run(&handler.control, handle)).await
    }

    fn warn(&self, receiver: &Receiver, credentials: &Reloaded) {
        let credentials = credentials.get();
        if credentials.keys.is_empty() {
            write_stderr(&format!(
                "warning: requests are not signed, so the receiver cannot tell them from forged ones: give --secret-file or {SECRET_VARIABLE}; kelda secrets webhook FILE makes a secret"
            ));
        }
        if self.credentials.has_credential_in_flag() {
            write_stderr(
                "warning: other users of this machine can read --header: move credentials to --header-file",
            );
        }
        if receiver.is_exposed() {
            write_stderr(
                "warning: records and headers cross the network unencrypted: give --to an https URL",
            );
        }
    }

    /// Fills in the mode and the attempts, which depend on the consumer group as it is. Also says whether somebody has chosen fewer
    /// attempts than a new queue gets.
    async fn hello(&mut self, client: &Client) -> Result<(SubscribeHello, bool), Failure> {
        let group = match client.groups().describe(&self.group).await {
            Ok(described) => described.group.unwrap_or_default(),
            Err(error) if error.reason() == Some(ErrorReason::UnknownGroup) => Default::default(),
            Err(error) => return Err(error.into()),
        };
        let mode = match group.mode() {
            GroupMode::Log => {
                return Err(Failure::failed(format!(
                    "consumer group {} is in mode log, and push needs a queue: name another with --group",
                    self.group
                )));
            }
            GroupMode::QueueByKey => Mode::QueueByKey,
            _ => Mode::Queue,
        };
        if group.mode() == GroupMode::Unspecified {
            self.queue.attempts_max.get_or_insert(ATTEMPTS);
        }
        let is_declared = group.declared.iter().any(|it| it == "attempts_max");
        let declared = group.config.and_then(|it| it.attempts_max);
        let chosen = self.queue.attempts_max.or(declared.filter(|_| is_declared));
        let hello = SubscribeHello {
            group: self.group.clone(),
            mode: Mode::wire(self.mode.or(Some(mode))).into(),
            start: self.from,
            filter: self.filter.clone().unwrap_or_default(),
            ..self.membership.hello(self.topic.as_deref(), &self.queue)
        };
        Ok((hello, chosen.is_some_and(|it| (1..ATTEMPTS).contains(&it))))
    }
}

fn request_time(text: &str) -> Result<Duration, String> {
    match duration(text)? {
        time if time.is_zero() || time > REQUEST_TIME_MAX => {
            Err("give a duration above 0, and of at most 1h".to_owned())
        }
        time => Ok(time),
    }
}
