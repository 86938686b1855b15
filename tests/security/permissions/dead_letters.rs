//! Dead letters are copies of records, and a redrive is a produce.

use kelda_proto::v1;
use support::{secure::SecureNode, wait::eventually};
use tonic::Code;

use super::calls::{call, fill, holder, lacks, lease, produce, succeed};

#[tokio::test]
async fn a_worker_needs_no_grant_for_its_dead_letters_and_gains_none() {
    let node = SecureNode::start().await;
    fill(&node, &["orders"]).await;
    let worker = holder(&node, "consume group mail, consume topic orders").await;
    let lease_id = lease(&worker, "mail", "orders").await.lease_id;
    let reject =
        message!(Settlement, topic: "orders", lease_id: lease_id, action: v1::SettleAction::Reject);
    succeed(
        &worker,
        "Group/Settle",
        message!(SettleRequest, group: "mail", settlements: [reject]),
    )
    .await;
    let grants = "manage group mail, consume topic mail.dlq, describe topic orders";
    let operator = holder(&node, grants).await;
    let describe = async |caller| {
        let request = message!(DescribeRecordRequest, group: "mail", topic: "orders");
        call::<v1::DescribeRecordResponse>(caller, "Group/DescribeRecord", request)
            .await
            .unwrap()
    };
    eventually("the dead letter is written", || async {
        describe(&operator).await.dead_letter
    })
    .await;
    let described = describe(&worker).await;
    assert_eq!(
        (described.state(), described.dead_letter),
        (v1::RecordState::DeadLetter, None)
    );
    assert_eq!(
        lacks(&worker, "Produce/Produce", produce("mail.dlq")).await,
        "produce topic mail.dlq"
    );
    assert_eq!(
        lacks(
            &worker,
            "Consume/Fetch",
            message!(FetchRequest, topic: "mail.dlq")
        )
        .await,
        "consume topic mail.dlq"
    );

    let redrive = || message!(RedriveDeadLettersRequest, group: "mail");
    assert_eq!(
        lacks(&operator, "Group/RedriveDeadLetters", redrive()).await,
        "produce topic orders"
    );
    let operator = holder(&node, &format!("{grants}, produce topic orders")).await;
    let redriven: v1::RedriveDeadLettersResponse =
        call(&operator, "Group/RedriveDeadLetters", redrive())
            .await
            .unwrap();
    assert_eq!(redriven.redriven_count, 1);
}

#[tokio::test]
async fn not_even_an_administrator_redrives_or_restores_into_the_audit_log() {
    let node = SecureNode::start().await;
    let (admin, topic) = (node.admin(), "__audit");
    let redrive = message!(RedriveDeadLettersRequest, group: "mail", topic: topic);
    for outcome in [
        call::<()>(&admin, "Group/RedriveDeadLetters", redrive).await,
        call(
            &admin,
            "Backup/BeginRestore",
            message!(BeginRestoreRequest, name: topic),
        )
        .await,
        call(
            &admin,
            "Backup/RestoreRecords",
            message!(RestoreRecordsRequest, topic: topic),
        )
        .await,
    ] {
        assert_eq!(outcome.unwrap_err().code(), Code::PermissionDenied);
    }
}
