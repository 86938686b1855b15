//! A page of metrics in the text format of Prometheus.

use std::collections::BTreeMap;

/// The values of a page by name, and then by their labels as the page writes them. Buckets of histograms are left out.
#[derive(Debug, Default)]
pub(crate) struct Metrics(BTreeMap<String, BTreeMap<String, f64>>);

/// The labels of one series: `topic="orders",direction="in"`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Labels<'a>(&'a str);

impl Metrics {
    /// Reads a page, and skips lines that it does not understand.
    pub(crate) fn parse(page: &str) -> Self {
        let mut metrics = Self::default();
        for (name, labels, value) in page.lines().filter_map(sample) {
            let family = metrics.0.entry(name.to_owned()).or_default();
            family.insert(labels.to_owned(), value);
        }
        metrics
    }

    /// Each series of a metric.
    pub(crate) fn series<'a>(&'a self, name: &str) -> impl Iterator<Item = (Labels<'a>, f64)> {
        let family = self.0.get(name).into_iter().flatten();
        family.map(|(labels, value)| (Labels(labels), *value))
    }

    /// The sum of all series of a metric, if the page has it.
    pub(crate) fn sum(&self, name: &str) -> Option<f64> {
        Some(self.0.get(name)?.values().sum())
    }

    /// The growth per second of each counter, if `earlier` is an earlier page of the same process.
    pub(crate) fn rates_since(&self, earlier: &Self) -> Option<Self> {
        const START: &str = "process_start_time_seconds";
        // By the node's clock: a page may be a second old when it is sent, and the network delays it further.
        const UPTIME: &str = "process_uptime_seconds";
        let seconds = self.sum(UPTIME)? - earlier.sum(UPTIME)?;
        if seconds <= 0.0 || self.sum(START) != earlier.sum(START) {
            return None;
        }
        let mut rates = self.0.clone();
        rates.retain(|name, _| name.ends_with("_total"));
        for (name, family) in &mut rates {
            for (labels, value) in family {
                // The series of a topic starts at 0 when it is first used, and again if it is created anew.
                let before = earlier.0.get(name).and_then(|it| it.get(labels)).copied();
                let before = before.filter(|before| *before <= *value).unwrap_or(0.0);
                *value = (*value - before) / seconds;
            }
        }
        Some(Self(rates))
    }
}

impl<'a> Labels<'a> {
    /// The value of a label. Names of nodes and topics have no commas, and nothing that the page would escape.
    pub(crate) fn get(self, key: &str) -> Option<&'a str> {
        let mut pairs = self.0.split(',');
        pairs.find_map(|it| it.strip_prefix(key)?.strip_prefix("=\"")?.strip_suffix('"'))
    }
}

fn sample(line: &str) -> Option<(&str, &str, f64)> {
    let (series, value) = line.rsplit_once(' ')?;
    let (name, labels) = match series.split_once('{') {
        Some((name, labels)) => (name, labels.strip_suffix('}')?),
        None => (series, ""),
    };
    let value: f64 = value.parse().ok()?;
    let is_wanted = !name.starts_with('#') && !name.ends_with("_bucket") && value.is_finite();
    is_wanted.then_some((name, labels, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(start: u32, uptime: u32, rest: &str) -> Metrics {
        Metrics::parse(&format!(
            "process_start_time_seconds {start}\nprocess_uptime_seconds {uptime}\n{rest}"
        ))
    }

    #[test]
    fn series_are_read_and_other_lines_are_skipped() {
        let text =
            "# HELP a Always 1\na{xx=\"q\",x=\"r s\"} 1.5\na{x=\"t\"} 2e1\na{ 3\nb NaN\n\n<html>";
        let metrics = Metrics::parse(text);
        let series = metrics.series("a").map(|(it, value)| (it.get("x"), value));
        assert!(series.eq([(Some("t"), 20.0), (Some("r s"), 1.5)]));
        assert_eq!((metrics.sum("a"), metrics.0.len()), (Some(21.5), 1));
    }

    #[test]
    fn rates_go_by_the_time_of_the_node_and_are_never_negative() {
        let earlier = page(1, 10, "grown_total 100\nreset_total 100");
        let later = page(1, 14, "grown_total 140\nreset_total 8\nnew_total 4");
        let rates = later.rates_since(&earlier).unwrap();
        let rates = ["grown_total", "reset_total", "new_total"].map(|name| rates.sum(name));
        assert_eq!(rates, [Some(10.0), Some(2.0), Some(1.0)]);
    }

    #[test]
    fn there_are_no_rates_over_a_restart_or_from_one_page() {
        let earlier = page(1, 10, "");
        assert!(page(2, 14, "").rates_since(&earlier).is_none());
        assert!(earlier.rates_since(&earlier).is_none());
    }
}
