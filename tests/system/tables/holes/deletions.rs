//! Readers that have missed a deletion.

use kelda_proto::v1::{ErrorReason, OutOfRangePolicy};
use support::{assert_refused, refusals::assert_invalid_fields};
use tonic::Code;

use super::*;

/// Its tombstone horizon is 3, and it has the offsets 1 and 3.
async fn after_a_dropped_tombstone() -> TestNode {
    let node = TestNode::ephemeral().await;
    create(&node.channel, 1, without_tombstones()).await;
    write(&node.channel, "abAc").await;
    compact(&node.channel).await;
    assert_eq!(compact(&node.channel).await[0].tombstone_horizon, 3);
    node
}

fn resume(from: i64, tombstone_horizon: Option<i64>) -> ConsumeRequest {
    let mut request = ConsumeRequest {
        check_deletions: true,
        ..between(from, 4)
    };
    request.partitions[0].tombstone_horizon = tombstone_horizon;
    request
}

#[tokio::test]
async fn a_reader_fails_only_if_the_horizon_has_passed_both_its_offset_and_its_own_horizon() {
    let node = after_a_dropped_tombstone().await;
    for filter in ["", "true"] {
        for (from, tombstone_horizon, has_missed) in [
            (1, Some(0), true),
            (2, Some(2), true),
            (3, Some(0), false),
            (1, Some(3), false),
            (1, None, false),
        ] {
            let request = FetchRequest {
                tombstone_horizon,
                filter: filter.into(),
                ..fetch_at(from)
            };
            let fetched = fetch(&node.channel, request).await.err();
            let request = ConsumeRequest {
                filter: filter.into(),
                ..resume(from, tombstone_horizon)
            };
            for refusal in [fetched, consume(&node.channel, request).await.err()] {
                let horizon = refusal.map(|it| assert_refused(&it, Code::OutOfRange, ErrorReason::DeletionsMissed)["tombstone_horizon"].clone());
                assert_eq!(
                    horizon.as_deref(),
                    has_missed.then_some("3"),
                    "{from}, {tombstone_horizon:?}"
                );
            }
        }
    }
    let refusal = consume(&node.channel, resume(1, Some(-1)))
        .await
        .unwrap_err();
    assert_invalid_fields(&refusal, &["partitions[0].tombstone_horizon"]);
}

#[tokio::test]
async fn a_reader_that_skips_gaps_hears_of_missed_deletions_once_and_goes_on() {
    let node = after_a_dropped_tombstone().await;
    let request = ConsumeRequest {
        on_out_of_range: OutOfRangePolicy::Latest.into(),
        ..resume(1, Some(0))
    };
    let got = consume(&node.channel, request).await.unwrap();
    assert_eq!(
        got.gaps,
        [v1::ConsumeGap {
            from_offset: 1,
            to_offset: 1,
            tombstone_horizon: Some(3),
            ..Default::default()
        }]
    );
    assert_eq!(
        (offsets(&got.records), got.end.tombstone_horizon),
        (vec![1, 3], 3)
    );
}
