//! Dead letters are copies of records, and a redrive is a produce.

use kelda_proto::v1;
use support::{
    secure::{SecureChannel, SecureNode},
    wait::eventually,
};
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
async fn causes_need_all_topics_and_their_details_need_the_dead_letters() {
    let node = SecureNode::start().await;
    fill(&node, &["orders"]).await;
    let admin = node.admin();
    let lease_id = lease(&admin, "mail", "orders").await.lease_id;
    let nack = message!(Settlement, topic: "orders", lease_id: lease_id, action: v1::SettleAction::Nack, detail: "secret");
    let settle = message!(SettleRequest, group: "mail", settlements: [nack]);
    succeed(&admin, "Group/Settle", settle).await;
    // The details of the causes, whether there are counts, and the number of failing consumer groups.
    let shown = async |caller: &SecureChannel| {
        let request =
            message!(GetGroupStatsRequest, groups: ["mail".to_owned()], with_history: true);
        let mut stats: v1::GetGroupStatsResponse =
            call(caller, "Stats/GetGroupStats", request).await.unwrap();
        let cluster: v1::GetClusterStatsResponse =
            call(caller, "Stats/GetClusterStats", ()).await.unwrap();
        let stats = stats.groups.pop().unwrap_or_default();
        let has_counts = stats.last_minute.is_some() || !stats.history.is_empty();
        let details = Vec::from_iter(stats.causes.into_iter().map(|it| it.detail));
        (details, has_counts, cluster.failing_groups.len())
    };
    eventually("the failure is measured", async || {
        (shown(&admin).await == (vec!["secret".to_owned()], true, 1)).then_some(())
    })
    .await;
    for (grants, details, sees_counts) in [
        (
            "describe topic orders, consume topic mail.dlq",
            &["secret"][..],
            true,
        ),
        (
            "consume topic orders, describe topic mail.dlq",
            &[""][..],
            true,
        ),
        ("consume topic mail.dlq", &[][..], false),
    ] {
        let grants = format!("describe cluster, describe group mail, {grants}");
        let (found, has_counts, failing) = shown(&holder(&node, &grants).await).await;
        assert_eq!(found, details, "{grants}");
        assert_eq!(
            (has_counts, failing),
            (sees_counts, usize::from(sees_counts))
        );
    }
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
