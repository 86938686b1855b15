//! The page `/metrics`, without the series of topics and consumer groups that its reader may not see.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use kelda_broker::{Proof, Stats, Visibility, may};
use kelda_telemetry::Metrics;
use kelda_types::{access::Resource, lock::Locked as _};
use tokio::time::Instant;

/// How long a page of metrics is served: to make one costs much more than to send it, and all who read it share its memory.
const METRICS_AGE_MAX: Duration = Duration::from_secs(1);

/// The series of a consumer group that tell nothing of the records in its topics.
const WITHOUT_RECORDS: [&str; 3] = [
    "kelda_group_members{",
    "kelda_group_paused{",
    "kelda_group_rebalances_total{",
];

/// The page of metrics, as it was rendered last.
pub(super) struct MetricsPage {
    metrics: Arc<Metrics>,
    rendered: Mutex<Option<(Instant, Bytes)>>,
}

impl MetricsPage {
    pub(super) fn new(metrics: Arc<Metrics>) -> Self {
        Self {
            metrics,
            rendered: Mutex::default(),
        }
    }

    pub(super) async fn text_for(
        &self,
        proof: &Proof<may::DescribeCluster>,
        stats: &Stats,
    ) -> Bytes {
        let (whole, visible) = (self.text(), proof.visibility());
        if visible.has_all_topics() && visible.has(Resource::ConsumerGroupPrefix("")) {
            return whole;
        }
        let countable = match visible.has(Resource::TopicPrefix("")) {
            true => None,
            false => Some(stats.wholly_visible_groups(&visible).await),
        };
        let whole = String::from_utf8_lossy(&whole);
        let lines = whole
            .split_inclusive('\n')
            .filter(|it| is_visible(it, &visible))
            .filter(|line| countable.as_ref().is_none_or(|it| !counts_others(line, it)));
        String::from_iter(lines).into()
    }

    fn text(&self) -> Bytes {
        let mut rendered = self.rendered.locked();
        match &*rendered {
            Some((since, page)) if since.elapsed() < METRICS_AGE_MAX => page.clone(),
            _ => {
                let page = Bytes::from(self.metrics.render());
                *rendered = Some((Instant::now(), page.clone()));
                page
            }
        }
    }
}

/// The sum of the rest, `(other)`, is visible only with a grant for all names.
fn is_visible(line: &str, visible: &Visibility) -> bool {
    label(line, "topic=\"").is_none_or(|it| visible.has_topic(it))
        && label(line, "group=\"").is_none_or(|it| visible.has_group(it))
}

/// Whether the line counts the records of a consumer group that is not among these.
fn counts_others(line: &str, groups: &BTreeSet<String>) -> bool {
    label(line, "group=\"").is_some_and(|it| !groups.contains(it))
        && !WITHOUT_RECORDS.iter().any(|it| line.starts_with(it))
}

/// The value of the label that begins with `start`. Names of topics and consumer groups need no escapes.
fn label<'a>(line: &'a str, start: &str) -> Option<&'a str> {
    let mut labels = line.split(['{', ',']).skip(1);
    labels
        .find_map(|it| it.strip_prefix(start))?
        .split('"')
        .next()
}

#[cfg(test)]
mod tests {
    use kelda_telemetry::Shed;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_page_of_metrics_is_the_same_for_a_second() {
        let metrics = Metrics::new("1");
        let page = MetricsPage::new(Arc::clone(&metrics));
        let first = page.text();
        metrics.rpc().shed(Shed::Call);
        assert_eq!(page.text(), first);
        tokio::time::advance(METRICS_AGE_MAX).await;
        assert_ne!(page.text(), first);
    }
}
