//! The commands of `docs/run/backup.md`, word for word.

use std::{fs, path::Path};

use support::{cluster::Cluster, wait::eventually};

use super::operator::{Operator, assert_same, items, text};

/// All blocks of commands under a heading.
fn blocks<const COUNT: usize>(heading: &str) -> [String; COUNT] {
    let page = fs::read_to_string(support::root().join("docs/run/backup.md")).expect("it is there");
    let (_, rest) = page.split_once(&format!("# {heading}\n")).expect(heading);
    let section = rest.split("\n##").next().expect("a text has a start");
    let blocks = section
        .split("```")
        .filter_map(|it| it.strip_prefix("sh\n"));
    Vec::from_iter(blocks.map(str::to_owned))
        .try_into()
        .expect("the test runs every block")
}

async fn three_nodes() -> Operator {
    let mut operator = Operator::of(Cluster::start(3).await);
    operator.environment = vec![
        ("BACKUPS", "b".to_owned()),
        ("RECOVERED", "recovered".to_owned()),
    ];
    operator.ok("topic create orders");
    operator.produce("orders", "first", 20);
    operator.ok("consume orders -g billing --max 5");
    operator.add_everything();
    operator
}

fn back_up(operator: &Operator) {
    let [timer] = blocks("Make backups");
    operator.script(&timer);
}

fn set_path(operator: &mut Operator, variable: &'static str, path: &Path) {
    operator
        .environment
        .push((variable, path.display().to_string()));
}

/// Runs a runbook of `cluster recover`, with the starts of nodes between its blocks.
async fn recover(operator: &mut Operator, heading: &str) {
    let [recover, finish] = blocks(heading);
    operator.script(&recover);
    for node in operator.cluster.nodes() {
        node.wipe();
    }
    fs::rename(operator.path("recovered"), operator.cluster[0].directory()).expect("moved");
    for node in operator.cluster.nodes() {
        node.start();
    }
    operator.cluster.ready().await;
    operator.script(&finish);
}

#[tokio::test]
async fn a_topic_is_deleted() {
    let mut operator = three_nodes().await;
    let early = operator.records("orders");
    let time = operator.json("backup create clock")["start_time"].clone();
    operator
        .environment
        .push(("BEFORE", text(&time).to_owned()));
    operator.produce("orders", "wrong", 5);
    let state = operator.state();
    back_up(&operator);
    operator.ok("topic delete orders");
    back_up(&operator);

    let [restore, copy] = blocks("A topic is deleted");
    operator.script(&restore);
    operator.gets_state(&state).await;
    operator.script(&copy);
    assert_same(&operator.records("orders-before"), &early);
}

#[tokio::test]
async fn a_majority_of_the_nodes_is_lost() {
    let mut operator = three_nodes().await;
    let state = operator.state();
    // A leader has all that is committed.
    let survivor = operator.cluster[0].ready(3).await.node.unwrap().id;
    for topic in items(&operator.json("topic list")) {
        for partition in 0..topic["partition_count"].as_u64().unwrap() {
            let line = format!(
                "cluster transfer {} {partition} {survivor}",
                text(&topic["name"])
            );
            eventually(&line, async || {
                (operator.start(&line).wait().code == Some(0)).then_some(())
            })
            .await;
        }
    }
    for node in operator.cluster.nodes() {
        node.kill();
    }
    let directory = operator.cluster[0].directory().to_owned();
    set_path(&mut operator, "SURVIVOR", &directory);
    recover(&mut operator, "A majority of the nodes is lost").await;
    operator.gets_state(&state).await;
}

#[tokio::test]
async fn only_disk_snapshots_are_left() {
    let mut operator = three_nodes().await;
    operator.cluster[0].kill();
    operator.produce("orders", "second", 20);
    let state = operator.state();
    operator.cluster[1].kill();
    operator.cluster[2].kill();
    let snapshots = [0, 1, 2].map(|at| operator.cluster[at].copy());
    for (variable, snapshot) in ["SNAPSHOT1", "SNAPSHOT2", "SNAPSHOT3"]
        .iter()
        .zip(&snapshots)
    {
        set_path(&mut operator, variable, snapshot.path());
    }
    recover(&mut operator, "Only disk snapshots are left").await;
    operator.gets_state(&state).await;
}

#[tokio::test]
async fn the_cluster_is_lost() {
    let mut operator = three_nodes().await;
    let state = operator.state();
    back_up(&operator);
    operator.cluster = Cluster::single().await;
    let [restore] = blocks("The cluster is lost");
    operator.script(&restore);
    operator.gets_state(&state).await;
}
