//! CreateGroup, the values that it and UpdateGroup declare, and "create unless it exists".

use super::*;

const SMALL: &str = "value.total < 100";

fn attempts(count: i32) -> Option<v1::QueueConfig> {
    Some(v1::QueueConfig {
        attempts_max: Some(count),
        ..Default::default()
    })
}

/// Creates it on `TOPIC` with the filter [`LARGE`], unless `change` says otherwise.
async fn declare(
    group: &Group,
    mode: GroupMode,
    change: impl FnOnce(&mut v1::CreateGroupRequest),
) -> Result<v1::CreateGroupResponse, Status> {
    let mut request = v1::CreateGroupRequest {
        group: group.name.clone(),
        topics: named(&[TOPIC]),
        mode: mode.into(),
        filter: Some(LARGE.to_owned()),
        ..Default::default()
    };
    change(&mut request);
    Ok(group.service().create_group(request).await?.into_inner())
}

fn told(overrides: &[v1::SettingOverride]) -> Vec<[&str; 3]> {
    let all = overrides.iter();
    Vec::from_iter(all.map(|it| [&*it.setting, &*it.requested, &*it.declared]))
}

fn following(mode: GroupMode, filter: &str) -> v1::SubscribeHello {
    v1::SubscribeHello {
        filter: filter.to_owned(),
        follow_declared_filter: true,
        ..hello(mode)
    }
}

#[tokio::test]
async fn a_consumer_group_is_created_once_and_only_by_a_valid_request() {
    type Change = fn(&mut v1::CreateGroupRequest);
    let (_node, group) = start_with("++").await;
    let wrong: [(Change, _); 5] = [
        (|it| it.topics = None, ErrorReason::InvalidField),
        (|it| it.config = attempts(0), ErrorReason::InvalidField),
        (
            |it| (it.mode, it.config) = (0, attempts(1)),
            ErrorReason::InvalidField,
        ),
        (
            |it| it.filter = Some("1 +".to_owned()),
            ErrorReason::InvalidFilter,
        ),
        (
            |it| it.start = Some(v1::StartPosition::at(9)),
            ErrorReason::OffsetOutOfRange,
        ),
    ];
    for validate_only in [true, false] {
        for (change, reason) in wrong {
            let asking = declare(&group, GroupMode::Queue, |it| {
                change(it);
                it.validate_only = validate_only;
            });
            assert_fails(asking.await, reason);
        }
        assert_fails(group.try_describe().await, ErrorReason::UnknownGroup);
        let asking = declare(&group, GroupMode::Queue, |it| {
            (it.start, it.validate_only) = (Some(v1::StartPosition::at(1)), validate_only);
        });
        let response = asking.await.unwrap();
        assert!(response.created && response.group.unwrap().declared == ["filter"]);
        assert_eq!(group.try_describe().await.is_err(), validate_only);
    }
    assert_fails(
        declare(&group, GroupMode::Queue, |_| ()).await,
        ErrorReason::GroupExists,
    );
    let again = declare(&group, GroupMode::Queue, |it| {
        (it.if_not_exists, it.filter) = (true, Some(SMALL.to_owned()));
    });
    let again = again.await.unwrap();
    assert!(!again.created && again.group.unwrap().filter == LARGE);
    assert_eq!(offsets(&group.take(1).await), [1]);
}

#[tokio::test]
async fn a_declared_setting_outlasts_members_and_resets_until_it_is_undeclared() {
    let (node, group) = start(1, 0).await;
    group.create(GroupMode::Queue, attempts(3).unwrap()).await;
    group.update(|it| it.config = attempts(50)).await.unwrap();
    group.reset(|_| ()).await.unwrap();
    let trial = group.update(|it| (it.config, it.validate_only) = (attempts(9), true));
    assert_eq!(trial.await.unwrap().config.unwrap().attempts_max(), 9);

    let wishing = |hello| v1::SubscribeHello {
        config: attempts(3),
        ..hello
    };
    let first = Member::join(&node.channel, wishing(hello(GroupMode::Queue))).await;
    let resumed = Member::join(&node.channel, wishing(first.resuming())).await;
    let receive = || v1::ReceiveRequest {
        config: attempts(3),
        wait_ms_max: 1,
        ..group.asking(1)
    };
    let received = group.receive(receive()).await.unwrap();
    for overrides in [
        &first.welcome.overrides,
        &resumed.welcome.overrides,
        &received.overrides,
    ] {
        assert_eq!(told(overrides), [["attempts_max", "3", "50"]]);
    }
    assert_eq!(resumed.welcome.config.unwrap().attempts_max(), 50);

    for (name, config) in [("attempts", None), ("attempts_max", attempts(4))] {
        let wrong = group.update(|it| (it.undeclare, it.config) = (vec![name.to_owned()], config));
        assert_fails(wrong.await, ErrorReason::InvalidField);
    }
    let freed = group.update(|it| it.undeclare = vec!["attempts_max".to_owned()]);
    assert_eq!(freed.await.unwrap().config.unwrap().attempts_max(), 50);
    assert_eq!(group.receive(receive()).await.unwrap().overrides, []);
    assert_eq!(
        group
            .describe()
            .await
            .group
            .unwrap()
            .config
            .unwrap()
            .attempts_max(),
        3
    );
}

#[tokio::test]
async fn another_spelling_is_the_same_filter_and_a_mismatch_shows_both() {
    const RESPELLED: &str = "(100<value.total) // large";
    let (node, group) = start_with("-+").await;
    create(&node.channel, GroupMode::Log).await;
    let naming = |filter: &str| v1::SubscribeHello {
        filter: filter.to_owned(),
        ..hello(GroupMode::Log)
    };
    let refusal = Member::refusal(&node.channel, naming(SMALL)).await;
    assert_reason(&refusal, ErrorReason::GroupMismatch);
    for part in [LARGE, SMALL, "kelda group alter", "follow_declared_filter"] {
        assert!(refusal.message().contains(part), "{refusal:?}");
    }
    let mut member = Member::join(&node.channel, naming(RESPELLED)).await;
    assert_eq!(
        (&*member.welcome.filter, member.welcome.overrides.len()),
        (RESPELLED, 0)
    );
    set_filter(&group, "value.total>0x64").await.unwrap();
    let partition = member.owns(1).await.remove(0);
    assert_eq!(offsets(&member.take(1).await), [1]);
    assert_eq!(member.commit(vec![owned(&partition, 2)]).await, taken(1));
}

#[tokio::test]
async fn a_running_member_follows_the_declared_filter_and_hears_of_each_change() {
    for mode in [GroupMode::Log, GroupMode::Queue] {
        let (node, group) = start(1, 0).await;
        declare(&group, mode, |_| ()).await.unwrap();
        let mut member = Member::join(&node.channel, following(mode, LARGE)).await;
        assert_eq!(member.welcome.overrides, []);
        for filter in ["", SMALL] {
            set_filter(&group, filter).await.unwrap();
            assert_reason(&member.error().await, ErrorReason::SessionEnded);
            let hello = v1::SubscribeHello {
                resume_token: member.welcome.resume_token.clone(),
                ..following(mode, LARGE)
            };
            member = Member::join(&node.channel, hello).await;
            assert!(member.welcome.resumed);
            assert_eq!(told(&member.welcome.overrides), [["filter", LARGE, filter]]);
        }
        produce(&node.channel, TOPIC, 0, orders("+-")).await;
        assert_eq!(offsets(&member.take(1).await), [1]);
    }
}

#[tokio::test]
async fn an_old_filter_that_fits_the_schema_no_longer_is_overridden_and_not_invalid() {
    const SUM: &str = "value.sum > 1";
    let (node, group) = start(1, 0).await;
    create_typed(&node.channel, "sums", 1, order_schema_with("total", "sum")).await;
    let creating = declare(&group, GroupMode::Queue, |it| {
        (it.topics, it.filter) = (named(&["sums"]), Some(SUM.to_owned()));
    });
    creating.await.unwrap();
    let hello = v1::SubscribeHello {
        topics: named(&["sums"]),
        ..following(GroupMode::Queue, LARGE)
    };
    let member = Member::join(&node.channel, hello).await;
    let receive = |follow_declared_filter| v1::ReceiveRequest {
        filter: LARGE.to_owned(),
        follow_declared_filter,
        wait_ms_max: 1,
        ..group.asking(1)
    };
    assert_fails(
        group.receive(receive(false)).await,
        ErrorReason::GroupMismatch,
    );
    let received = group.receive(receive(true)).await.unwrap();
    assert!(received.filtered);
    for overrides in [&member.welcome.overrides, &received.overrides] {
        assert_eq!(told(overrides), [["filter", LARGE, SUM]]);
    }
}

#[tokio::test]
async fn a_topic_that_exists_is_returned_as_it_is_if_the_request_accepts_that() {
    let node = TestNode::ephemeral().await;
    // The last one could not be created on one node.
    for (partition_count, replication_factor, existed) in
        [(2, 1, false), (3, 1, true), (3, 3, true)]
    {
        let request = v1::CreateTopicRequest {
            name: TOPIC.to_owned(),
            partition_count,
            replication_factor,
            if_not_exists: true,
            ..Default::default()
        };
        let response = node
            .topics()
            .create_topic(request)
            .await
            .unwrap()
            .into_inner();
        assert_eq!(
            (response.topic.unwrap().partitions.len(), response.existed),
            (2, existed)
        );
    }
}
