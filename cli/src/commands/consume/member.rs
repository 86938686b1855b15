//! `kelda consume --group`: a worker that prints its records, or gives them to a command.

use std::sync::Arc;

use futures::FutureExt as _;
use kelda_client::{Client, Verdict};
use kelda_proto::v1::SubscribeHello;

use super::{Consume, Form, decoder::Decoder, exec::Exec, handler::Handler, outputs::OutputTopic};
use crate::{
    commands::worker::{Attempts, Work, Worker},
    failure::Failure,
};

impl Consume {
    pub(super) async fn run_member(
        &self,
        client: &Client,
        group: &str,
        form: Form,
        decoder: Decoder,
        output: Option<OutputTopic>,
        outlasts_refusals: bool,
    ) -> Result<(), Failure> {
        if let Some(output) = &output {
            Box::pin(output.check(client, self.topic.as_deref())).await?;
        }
        let transforms = output.is_some();
        let attempts = Attempts::new(client.groups(), group);
        let exec = self.member.exec.as_deref();
        let exec = exec
            .map(|command| Exec::new(command, &self.member, &self.membership, attempts, output))
            .transpose()
            .map_err(|error| Failure::from(error).context("cannot run the command"))?;
        let worker = Worker {
            client,
            hello: self.member.hello(SubscribeHello {
                start: self.from,
                filter: self.filter.clone().unwrap_or_default(),
                ..self.membership.hello(self.topic.as_deref(), &self.queue)
            }),
            options: self.member.member_options(&self.membership, self.max),
            queue: &self.queue,
            work: exec.as_ref().map_or(Work::Printing, |_| Work::Commands),
            follows: self.follow,
            outlasts_refusals,
        };
        let handler = Arc::new(Handler::new(form, decoder, exec));
        let handle = |job, context| Arc::clone(&handler).handle(job, context);
        if transforms {
            return Box::pin(worker.transform(&handler.control, handle)).await;
        }
        let handle = |job, context| handle(job, context).map(|it| it.err().unwrap_or(Verdict::Ack));
        Box::pin(worker.run(&handler.control, handle)).await
    }
}
