//! A dead letter never takes the place of another record that has its offset after a restore or a recovery.

use support::{cluster::Cluster, wait::eventually};

use super::Operator;

const REFUSED: &str = "redrive it to a topic";

async fn with_queue() -> Operator {
    let operator = Operator::of(Cluster::single().await);
    operator.ok("topic create jobs");
    operator.ok("consume jobs -g q --mode queue --from earliest");
    operator
}

/// Produces a record, which becomes dead letter number `count`.
async fn reject(operator: &Operator, value: &str, count: usize) {
    operator.script(&format!(
        "echo {value} | kelda produce jobs
        kelda consume jobs -g q --follow --max 1 --exec 'exit 65' --reject-status 65"
    ));
    eventually("the dead letter is written", async || {
        operator.json("dlq list q").get(count - 1).map(drop)
    })
    .await;
}

async fn has_restored_topic(operator: &Operator) {
    eventually("the queue has the restored topic", async || {
        let id = operator.json("topic describe jobs")["id"].clone();
        let group = operator.json("group describe q");
        (group["partitions"][0]["topic_id"] == id).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_recovery_remembers_that_a_restored_log_was_empty() {
    let mut operator = with_queue().await;
    operator.ok("backup create b");
    reject(&operator, "old", 1).await;
    operator.script("kelda topic delete jobs; kelda backup restore b --topic jobs");
    reject(&operator, "new", 2).await;
    // Only the position can tell the two apart now.
    operator.ok("topic trim jobs --before latest");
    operator.cluster[0].terminate().await;
    operator.recover_and_start(&[0], 0).await;

    operator.says("dlq retry q", 1, REFUSED);
    operator.ok("dlq redrive q");
    assert_eq!(
        operator.ok("consume jobs -g q --follow --max 2"),
        "old\nnew\n"
    );
}

#[tokio::test]
async fn a_dead_letter_of_a_later_topic_of_that_name_is_not_retried_in_the_restored_one() {
    let operator = with_queue().await;
    operator.script(
        "echo saved | kelda produce jobs
        kelda backup create b
        kelda topic delete jobs
        kelda topic create jobs",
    );
    reject(&operator, "later", 1).await;
    operator.script("kelda topic delete jobs; kelda backup restore b --topic jobs");
    has_restored_topic(&operator).await;

    operator.says("dlq retry q", 1, REFUSED);
    operator.ok("dlq redrive q");
    assert_eq!(
        operator.ok("consume jobs -g q --follow --max 2"),
        "saved\nlater\n"
    );
}

#[tokio::test]
async fn two_dead_letters_of_an_offset_that_the_restored_log_has_deleted_take_turns() {
    let operator = with_queue().await;
    reject(&operator, "first", 1).await;
    operator.script("kelda backup create b; kelda topic delete jobs; kelda topic create jobs");
    reject(&operator, "other", 2).await;
    operator.script("kelda topic delete jobs; kelda backup restore b --topic jobs");
    has_restored_topic(&operator).await;
    operator.ok("topic trim jobs --before latest");

    let consume = || operator.ok("consume jobs -g q --follow --max 1");
    operator.says("dlq retry q", 1, "when the workers have finished that one");
    assert_eq!(consume(), "first\n");
    operator.ok("dlq retry q");
    assert_eq!(consume(), "other\n");
}
