//! Declared values, against members, repeated calls, an older cluster and backups.

use kelda_proto::v1::{CreateGroupRequest, ImportGroupRequest};

use super::{filter::FILTER, *};

fn third() -> Rig {
    let mut rig = Rig::empty(1);
    rig.catalog = catalog(1, protocol::THIRD, &[("t", 1, 1)]);
    rig
}

fn attempts(count: i32) -> Option<QueueConfig> {
    Some(QueueConfig {
        attempts_max: Some(count),
        ..Default::default()
    })
}

fn request() -> CreateGroupRequest {
    CreateGroupRequest {
        topics: Some(prefixed("t")),
        mode: GroupMode::Queue.into(),
        config: attempts(50),
        filter: Some(FILTER.to_owned()),
        ..Default::default()
    }
}

fn create(rig: &mut Rig, request: &CreateGroupRequest, id: u64) -> Result<bool, Refusal> {
    let created = rig.group.create_declared((request, id), &[], &rig.catalog);
    rig.commit();
    created
}

fn wishing(config: Option<QueueConfig>, filter: &str, follows: bool) -> GroupTerms {
    GroupTerms {
        config,
        filter: filter.to_owned(),
        follow_declared_filter: follows,
        ..terms(GroupMode::Unspecified)
    }
}

fn setting_filter(filter: &str) -> UpdateGroupRequest {
    UpdateGroupRequest {
        filter: Some(filter.to_owned()),
        ..Default::default()
    }
}

#[test]
fn only_the_call_that_has_created_it_may_come_again_at_the_next_coordinator() {
    let mut rig = third();
    assert_eq!(create(&mut rig, &request(), 7), Ok(true));
    rig.group = ConsumerGroup::restore(&rig.rows(), rig.now, 1).unwrap();
    assert_eq!(create(&mut rig, &request(), 7), Ok(true));
    assert_eq!(create(&mut rig, &request(), 8), Err(Refusal::Exists));
    for (mode, outcome) in [
        (GroupMode::Unspecified, Ok(false)),
        (GroupMode::Log, Err(Refusal::OtherMode(GroupMode::Queue))),
    ] {
        let tolerant = CreateGroupRequest {
            if_not_exists: true,
            mode: mode.into(),
            config: attempts(1),
            ..request()
        };
        assert_eq!(create(&mut rig, &tolerant, 8), outcome);
    }
    assert_eq!(rig.group.config().attempts_max(), 50);
}

#[test]
fn an_update_declares_even_an_unchanged_value_once_the_cluster_can_store_that() {
    for (spoken, kept, told) in [(protocol::THIRD - 1, 3, 0), (protocol::THIRD, 5, 1)] {
        let mut rig = Rig::speaking(spoken, GroupMode::Queue, 1);
        rig.update(attempts(5), None);
        rig.commit();
        let mut asked = wishing(attempts(3), "", false);
        asked.config.as_mut().unwrap().lease_ms = Some(700);
        rig.open(&asked).unwrap();
        let config = rig.group.config();
        assert_eq!((config.attempts_max(), config.lease_ms()), (kept, 700));
        assert_eq!(rig.group.overrides(&asked, true).len(), told);
    }
}

#[test]
fn a_declared_filter_holds_also_before_there_are_topics() {
    let mut rig = third();
    let offsets = [offset("t", 0, 1)];
    rig.group.commit_offsets(&offsets, &rig.catalog).unwrap();
    assert_eq!(create(&mut rig, &request(), 7), Err(Refusal::Exists));
    rig.group.update(&setting_filter(""), &rig.catalog).unwrap();
    assert_eq!(
        rig.open(&wishing(None, FILTER, false)),
        Err(Refusal::OtherFilter)
    );
    assert_eq!(rig.open(&wishing(None, FILTER, true)), Ok(()));
    assert_eq!(rig.group.filter(), "");

    let undeclare = UpdateGroupRequest {
        undeclare: vec![FILTER_SETTING.to_owned()],
        ..Default::default()
    };
    rig.group.update(&undeclare, &rig.catalog).unwrap();
    assert_eq!(
        rig.open(&wishing(None, FILTER, true)),
        Err(Refusal::OtherFilter)
    );
}

#[test]
fn a_dry_run_changes_nothing_and_a_new_spelling_ends_no_stream() {
    let mut rig = Rig::speaking(protocol::THIRD, GroupMode::Log, 1);
    let stream = rig.connect("a", 1);
    rig.commit();
    let trial = UpdateGroupRequest {
        validate_only: true,
        topics: Some(prefixed("u")),
        ..setting_filter(FILTER)
    };
    let would = rig.group.update_with(&trial, false, &rig.catalog).unwrap();
    assert_eq!((&*would.filter, would.member_count), (FILTER, 1));
    assert!(!rig.group.has_changes() && rig.group.filter().is_empty());
    for (filter, is_same) in [("a", true), ("b", false)] {
        let updated = rig
            .group
            .update_with(&setting_filter(filter), is_same, &rig.catalog);
        assert_eq!(updated.unwrap().filter, filter);
        assert_eq!(rig.group.member(&stream).is_ok(), is_same);
    }
}

#[test]
fn a_backup_has_the_declared_values_and_those_of_the_target_stay() {
    let mut rig = third();
    create(&mut rig, &request(), 7).unwrap();
    let mut pages = Export::of("group", rig.rows(), &rig.catalog).unwrap();
    let import = ImportGroupRequest {
        page: Some(pages.next().unwrap().unwrap()),
        ..Default::default()
    };
    let own = CreateGroupRequest {
        config: attempts(9),
        filter: Some(String::new()),
        ..request()
    };
    for (before, wanted) in [(None, (50, FILTER)), (Some(own), (9, ""))] {
        let mut copy = Rig::empty(1);
        copy.catalog = catalog(1, protocol::THIRD, &[]);
        if let Some(own) = before {
            create(&mut copy, &own, 8).unwrap();
        }
        copy.group.import(&import, &[], &copy.catalog).unwrap();
        copy.commit();
        let group = &copy.group;
        assert_eq!((group.config().attempts_max(), group.filter()), wanted);
        assert_eq!(group.summary().declared, ["attempts_max", "filter"]);
    }
}
