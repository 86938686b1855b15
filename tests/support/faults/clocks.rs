//! Clocks that jump.

use super::Stage;

/// Some years, in seconds.
const YEARS: i64 = 5 * 365 * 86_400;

pub(super) async fn jump(stage: &mut Stage) {
    let at = stage.leader().await;
    for ahead in [YEARS, -YEARS, 0] {
        stage.workload.mark();
        stage.cluster.clock(at).jump(ahead);
        stage.note_gap().await;
        stage.get_on().await;
    }
}
