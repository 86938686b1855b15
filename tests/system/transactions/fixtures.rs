//! Calls that the tests of transactions share.

use kelda_proto::v1::{self, transaction_service_client::TransactionServiceClient};
use support::cluster::Cluster;
use tonic::{Status, transport::Channel};

pub(crate) async fn transact(
    channel: &Channel,
    request: v1::TransactRequest,
) -> Result<v1::TransactResponse, Status> {
    let mut service = TransactionServiceClient::new(channel.clone());
    Ok(service.transact(request).await?.into_inner())
}

pub(crate) fn append(topic: &str, partition: i32, values: &[&str]) -> v1::TransactAppend {
    v1::TransactAppend {
        topic: topic.to_owned(),
        partition: Some(partition),
        records: values.iter().copied().map(support::record).collect(),
        ..Default::default()
    }
}

pub(crate) fn appending(
    appends: impl IntoIterator<Item = v1::TransactAppend>,
) -> v1::TransactRequest {
    v1::TransactRequest {
        appends: appends.into_iter().collect(),
        ..Default::default()
    }
}

/// The exit code and the standard error of a command.
pub(super) async fn run(cluster: &Cluster, at: usize, line: &str) -> (Option<i32>, String) {
    let mut command = cluster[at].options.command();
    command.args(line.split(' '));
    command.args([
        "--timeout=1m",
        &format!("--server={}", cluster[at].address()),
    ]);
    let output = tokio::task::spawn_blocking(move || command.output());
    let output = output.await.unwrap().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    (output.status.code(), said)
}
