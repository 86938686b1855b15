//! Lets a release make a full and an incremental backup, and keeps them with its answers after a restore of each.

use std::fs;

use support::{
    cluster::{Build, Clock},
    releases::{
        ANSWERS_FILE, BACKUPS, ExpiringAnswers, archive, ask, assert_policy, now_seconds, restore,
        run, tar,
    },
};

use crate::{Case, features, produce, questions, start, writes};

pub(crate) async fn record(release: &'static str) {
    let (case, clock) = (
        Case::new(BACKUPS, 1, crate::FEATURES, true),
        Clock::make().expect("a C compiler"),
    );
    let cluster = start(release, &case, &clock).await;
    let node = &cluster[0];
    writes::topics(node, &case);
    let secrets = writes::contents(node).await;
    features::write(node).await;
    // A tick would race with the backups.
    run(node, "schedule pause ticks steady");
    produce(node, "last", "before the first backup\n");
    let folder = tempfile::tempdir().expect("a directory");
    let location = folder.path().join(BACKUPS);
    let create = || {
        let created = ask(node, &format!("backup create {}", location.display()));
        created.expect("a backup")[0]["id"]
            .as_str()
            .expect("an id")
            .to_owned()
    };
    let full = create();

    produce(node, "last", "between the backups\n");
    produce(node, "typed", r#"{"item":"vase","total":300}"#);
    run(node, "topic trim trimmed --before 30");
    run(node, "consume --group queue --max 2");
    run(node, "kv put table b 3");
    run(node, "auth grant shop --describe last");
    let incremental = create();

    let mut answers = Vec::new();
    for id in [full, incremental] {
        let mut expiring = ExpiringAnswers {
            time_seconds: now_seconds(),
            ..Default::default()
        };
        let (restored, _clock) = restore(Build::Release(release), &location, &id, &expiring).await;
        questions::access(&restored[0], &secrets, &mut expiring);
        let mut given = questions::contents(&restored[0]);
        features::ask_all(&restored[0], &mut given);
        assert_policy(&restored[0]).await;
        // The list has the node's own topics, which are not restored.
        given.reads.retain(|(command, _)| command != "topic list");
        given.forget_topic_ids();
        given.expiring = expiring;
        answers.push((id, given));
    }
    let answers = serde_json::to_vec(&answers).expect("JSON");
    fs::write(folder.path().join(ANSWERS_FILE), answers).expect("written");
    let members = [BACKUPS, ANSWERS_FILE].map(String::from);
    tar(folder.path(), "-czf", &archive(release, BACKUPS), &members);
}
