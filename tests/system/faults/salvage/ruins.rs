//! Salvage after more damage than a node can take.

use std::fs;

use serde_json::{Value, json};
use support::{TestNode, config, files};

use super::{
    image::{Image, Page},
    site::{CHECK, DAMAGED, SALVAGE, Site},
    workload::{self, Batch, Names, images, missing, missing_batches},
};

const METADATA: [&str; 2] = ["kelda.redb", "kelda.mirror.redb"];

async fn missing_after_salvage(site: &Site) -> Names {
    let saved = site.serve("saved").await.expect("it starts");
    missing(&saved).await.expect("it serves")
}

/// A killed node whose last commit is only in its write-ahead log. A checkpoint may follow any commit, and beat the kill.
async fn killed_before_a_checkpoint() -> Site {
    // The number of commits decides which of them fills the log.
    for commits in 1..=20 {
        let site = Site::with(&images().await.stopped);
        let metadata = || METADATA.map(|it| fs::read(site.path("data").join(it)).expect("read"));
        let (node, mut before) = (site.serve("data").await.expect("it starts"), None);
        for _ in 0..commits {
            before = Some(metadata());
            site.run(
                &format!(
                    "--server {} produce orders late --partition 0",
                    node.address
                ),
                0,
            );
        }
        drop(node);
        if before == Some(metadata()) {
            return site;
        }
    }
    panic!("a checkpoint came before each kill");
}

fn causes(report: &Value) -> Vec<&Value> {
    let ranges = report["partitions"][0]["ranges"].as_array();
    ranges
        .expect("a list")
        .iter()
        .map(|it| &it["cause"])
        .collect()
}

/// The pages with the offset row of a batch of partition 0, whose offset is above all indexes.
fn offset_row<'a>(image: &'a Image, batch: &Batch) -> Vec<(&'a Page, usize)> {
    let key = [1, batch.offsets.start].map(i64::to_be_bytes).concat();
    let pages = image.find(&key).into_iter();
    pages
        .map(|it| (it, it.find(&key).expect("found")))
        .collect()
}

#[tokio::test]
async fn a_database_the_marker_and_the_label_may_be_ruined_or_gone_at_no_cost() {
    const FILES: [&str; 3] = ["data/kelda.redb", "data/kelda.marker", "data/kelda.writer"];
    for is_gone in [false, true] {
        let site = Site::with(&images().await.killed);
        for file in FILES.map(|it| site.path(it)) {
            let ruined = if is_gone {
                fs::remove_file(file)
            } else {
                fs::write(file, [0xa5; 9000])
            };
            ruined.expect("ruined");
        }
        let files = site.json(CHECK, DAMAGED)["files"].to_string();
        assert!(FILES.iter().all(|it| files.contains(it)), "{files}");
        site.run(SALVAGE, 0);
        assert_eq!(missing_after_salvage(&site).await, Names::new());
    }
}

#[tokio::test]
async fn without_any_metadata_the_records_come_back_under_made_up_names() {
    for image in [&images().await.stopped, &images().await.killed] {
        let site = Site::with(image);
        for file in METADATA {
            fs::remove_file(site.path("data").join(file)).expect("deleted");
        }
        let report = site.json(SALVAGE, DAMAGED);
        assert_eq!(report["catalog_damaged"], true);
        assert_eq!(report["partitions"].as_array().map(Vec::len), Some(3));
        assert_eq!(
            report["partitions"][2]["log_start_offset"],
            workload::LOG_STARTS[2]
        );
        let saved = site.serve("saved").await.expect("it starts");
        for partition in 0..3 {
            let mut batches = workload::visible(partition);
            for it in &mut batches {
                (it.topic, it.partition) = (format!("salvaged-{}", partition + 1), 0);
            }
            assert_eq!(
                missing_batches(&saved, &batches).await.expect("it serves"),
                Names::new()
            );
        }
    }
}

#[tokio::test]
async fn databases_that_cannot_be_opened_still_tell_the_names_of_topics() {
    let image = &images().await.stopped;
    let site = Site::with(image);
    let headers = image.pages.iter().filter(|it| it.at == 0);
    for page in headers.filter(|it| METADATA.iter().any(|name| it.file.ends_with(name))) {
        page.zero(&site.path("data"));
    }
    assert_eq!(causes(&site.json(SALVAGE, DAMAGED)), ["unknown_end"]);
    assert_eq!(missing_after_salvage(&site).await, Names::new());
}

#[tokio::test]
async fn the_offsets_in_a_lost_write_ahead_log_are_not_given_out_again() {
    let site = Site::with(&images().await.stopped);
    fs::write(site.path("line"), "late").expect("written");
    let produce = async |directory| {
        let node = site.serve(directory).await.expect("it starts");
        let run = |line| site.json(&format!("--server {} {line} -o json", node.address), 0);
        run("produce orders --partition 0 --file line");
        run("topic describe orders")["partitions"][0]["end_offset"].as_i64()
    };
    let end = produce("data").await;
    fs::remove_file(site.path("data/kelda.wal")).expect("deleted");
    assert_eq!(causes(&site.json(SALVAGE, DAMAGED)), ["unknown_end"]);
    assert!(produce("saved").await > end);
}

#[tokio::test]
async fn a_log_that_has_lost_its_last_frame_and_its_commit_marker_has_an_unknown_end() {
    let site = killed_before_a_checkpoint().await;
    let image = Image::of(&site.path("data"));
    // A block and the commit marker both have the age of a transaction.
    let marker = fs::read(site.path("data/kelda.mirror.age")).expect("read");
    let is_last = |it: &&Page| it.file.ends_with("kelda.wal") && it.bytes[8..16] >= marker[4..12];
    for block in image.pages.iter().filter(is_last) {
        block.zero(&site.path("data"));
    }
    for file in ["data/kelda.age", "data/kelda.mirror.age"] {
        fs::remove_file(site.path(file)).expect("deleted");
        let log = site.serve("data").await.err().expect("it is refused");
        assert!(log.contains("has lost"), "{log}");
        let report = site.json(CHECK, DAMAGED);
        assert!(causes(&report).contains(&&json!("unknown_end")), "{report}");
    }
}

#[tokio::test]
async fn a_lost_commit_marker_is_not_reported_as_a_certain_loss() {
    let site = Site::with(&images().await.killed);
    for file in ["data/kelda.age", "data/kelda.mirror.age"] {
        fs::remove_file(site.path(file)).expect("deleted");
    }
    let verdict = site.run(CHECK, DAMAGED).stderr;
    assert!(verdict.contains("may have cost data"), "{verdict}");
}

#[tokio::test]
async fn lost_offset_rows_are_rebuilt_past_repeated_batches() {
    let image = &images().await.stopped;
    let site = Site::with(image);
    for (page, _) in offset_row(image, &workload::batches()[69]) {
        page.zero(&site.path("data"));
    }
    assert_eq!(causes(&site.json(CHECK, DAMAGED)), ["recoverable"]);
    site.run(SALVAGE, 0);
    assert_eq!(missing_after_salvage(&site).await, Names::new());
}

#[tokio::test]
async fn after_a_lost_head_only_certain_offsets_are_rebuilt() {
    let image = &images().await.stopped;
    let (site, batches) = (Site::with(image), workload::batches());
    let heads = image.find(batches[0].name.as_bytes());
    heads.iter().for_each(|page| page.zero(&site.path("data")));
    // Batch 69 was repeated, and the sessions that would tell which entry counts are unknown. Batch 90 fills its gap.
    for (page, key) in [69, 90]
        .into_iter()
        .flat_map(|it| offset_row(image, &batches[it]))
    {
        page.flip(&site.path("data"), key + 15, 0);
    }
    assert_eq!(
        causes(&site.json(SALVAGE, DAMAGED)),
        ["lost", "lost", "recoverable"]
    );
    let mut missing = missing_after_salvage(&site).await;
    missing.retain(|name| {
        heads
            .iter()
            .all(|page| page.find(name.as_bytes()).is_none())
    });
    assert_eq!(missing, [batches[69].name.clone()].into());
}

#[tokio::test]
async fn a_damaged_commit_costs_at_most_its_consumer_group() {
    let image = &images().await.stopped;
    let site = Site::with(image);
    // Its first entry, which has its settings.
    let pages = image.find(b"group-02");
    for page in pages.iter().filter(|it| it.file == pages[0].file) {
        page.flip(
            &site.path("data"),
            page.find(b"group-02").expect("found"),
            0,
        );
    }
    let report = site.json(SALVAGE, DAMAGED);
    assert_eq!(report["consumer_groups"][0]["lost"], json!(["group-02"]));
    assert_eq!(
        missing_after_salvage(&site).await,
        ["group-02".to_owned()].into()
    );
}

#[tokio::test]
async fn a_foreign_volume_is_left_out_even_without_metadata() {
    let site = Site::with(&images().await.stopped);
    let other = TestNode::start(config(Some(&site.path("other")))).await;
    other.create_topic("foreign", 1).await;
    other.produce_values("foreign", &["foreign"; 30]).await;
    other.node.shutdown().await;
    let [foreign, own] = ["other", "data"].map(|it| files::volumes(&site.path(it)).remove(0));
    fs::copy(foreign, own).expect("copied");
    for lost in [&[][..], &METADATA] {
        for file in lost {
            fs::remove_file(site.path("data").join(file)).expect("deleted");
        }
        assert!(site.run(CHECK, DAMAGED).stdout.contains("another storage"));
        let first = site
            .run("storage dump --data-dir data -n 1 -o text", DAMAGED)
            .stdout;
        assert!(first.starts_with("<b"), "{first}");
    }
}

#[tokio::test]
async fn a_lost_data_directory_costs_only_the_partitions_of_its_writer() {
    // The first writer has the catalog and partition 1, and the second has the other two.
    for (gone, kept, topic, partition) in [("more", 1, "orders", 1), ("data", 0, "salvaged-1", 0)] {
        let site = Site::empty();
        drop(workload::run(&site, "data,more").await);
        fs::remove_dir_all(site.path(gone)).expect("deleted");
        let report = site.json("storage check --data-dir data,more -o json", DAMAGED);
        assert_eq!(report["catalog_damaged"], gone == "data");
        if gone == "more" {
            assert_eq!(causes(&report), ["unknown_end"]);
        }
        let dumped = site.run("storage dump --data-dir data,more", DAMAGED);
        assert!(dumped.stdout.contains(topic));
        site.run("storage salvage --data-dir data,more --to saved", DAMAGED);
        let mut batches = workload::visible(kept);
        for it in &mut batches {
            (it.topic, it.partition) = (topic.to_owned(), partition);
        }
        let saved = site.serve("saved").await.expect("it starts");
        assert_eq!(
            missing_batches(&saved, &batches).await.expect("it serves"),
            Names::new()
        );
    }
}
