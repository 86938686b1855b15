//! What was measured, against what was aimed at: a line for the terminal, and a file for `bench/report`.

use std::{fs, io, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use serde::Serialize;
use serde_json::Value;

use crate::machine::Machine;

/// A run of one case with everything that is needed to judge and repeat it.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    name: String,
    date: String,
    command: String,
    machine: Machine,
    /// Of the measured binary. The manual leaves out the figures of old formats.
    storage_format: u64,
    measures: Vec<Measure>,
    /// Runs whose parts this one has not repeated. Each keeps its own command and machine.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    earlier: Vec<Value>,
}

/// One figure, measured several times.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Measure {
    name: String,
    unit: &'static str,
    runs: Vec<f64>,
    median: f64,
    goal: Option<Goal>,
    /// Absent where there is no goal.
    met: Option<bool>,
    /// Present in a case whose parts can run alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    part: Option<String>,
}

/// Figures whose runs come one by one. Each is shown at once, so they outlive a case that fails.
#[derive(Default)]
pub(crate) struct Figures(Vec<Measure>);

impl Figures {
    /// Adds a run to the figure of this name and unit.
    pub(crate) fn note(&mut self, name: &str, unit: &'static str, value: f64) {
        self.add(Measure::new(name, unit, vec![value]));
    }

    /// The same for a figure with a goal.
    pub(crate) fn judge(&mut self, name: &str, unit: &'static str, value: f64, goal: Goal) {
        self.add(Measure::new(name, unit, vec![value]).goal(goal));
    }

    fn add(&mut self, run: Measure) {
        eprintln!("{}", run.line());
        if !self.0.iter_mut().any(|known| known.absorb(&run)) {
            self.0.push(run);
        }
    }
}

impl From<Figures> for Vec<Measure> {
    fn from(figures: Figures) -> Self {
        figures.0
    }
}

/// What a median should be.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Goal {
    /// Not less.
    AtLeast(f64),
    /// Not more.
    AtMost(f64),
}

impl Goal {
    fn met(self, value: f64) -> bool {
        match self {
            Self::AtLeast(bound) => value >= bound,
            Self::AtMost(bound) => value <= bound,
        }
    }

    fn text(self) -> String {
        match self {
            Self::AtLeast(bound) => format!("at least {}", number(bound)),
            Self::AtMost(bound) => format!("at most {}", number(bound)),
        }
    }
}

impl Measure {
    /// A figure of at least one run.
    pub(crate) fn new(name: impl Into<String>, unit: &'static str, runs: Vec<f64>) -> Self {
        assert!(!runs.is_empty(), "a figure has been measured at least once");
        let median = median(&runs);
        Self {
            name: name.into(),
            unit,
            runs,
            median,
            goal: None,
            met: None,
            part: None,
        }
    }

    /// The same figure with a goal for its median.
    pub(crate) fn goal(self, goal: Goal) -> Self {
        Self {
            met: Some(goal.met(self.median)),
            goal: Some(goal),
            ..self
        }
    }

    /// The same figure as one of this part of its case.
    pub(crate) fn in_part(self, part: String) -> Self {
        Self {
            part: Some(part),
            ..self
        }
    }

    /// Takes the runs of `other` if it is the same figure, and says whether it is.
    fn absorb(&mut self, other: &Self) -> bool {
        let is_same = self.name == other.name && self.unit == other.unit;
        if is_same {
            self.runs.extend(&other.runs);
            self.median = median(&self.runs);
            self.met = self.goal.map(|goal| goal.met(self.median));
        }
        is_same
    }

    /// Its line on the terminal.
    pub(crate) fn line(&self) -> String {
        let low = self.runs.iter().copied().fold(f64::INFINITY, f64::min);
        let high = self.runs.iter().copied().fold(f64::NEG_INFINITY, f64::max);
        let verdict = match self.goal {
            Some(goal) if goal.met(self.median) => format!(", goal {}: met", goal.text()),
            Some(goal) => format!(", goal {}: MISSED", goal.text()),
            None => String::new(),
        };
        let (median, low, high) = (number(self.median), number(low), number(high));
        format!(
            "{}: {median} {} ({low} to {high}){verdict}",
            self.name, self.unit
        )
    }
}

impl Report {
    /// What a case has measured today; `settings` are the arguments that repeat it.
    pub(crate) fn new(
        name: &str,
        machine: Machine,
        storage_format: u64,
        settings: &str,
        measures: Vec<Measure>,
    ) -> Result<Self> {
        Ok(Self {
            name: name.to_owned(),
            date: today()?,
            command: format!("cargo run --release -p kelda-bench -- {settings}"),
            machine,
            storage_format,
            measures,
            earlier: Vec::new(),
        })
    }

    /// Replaces `<case>.json`, but keeps the parts in it that this run has not measured.
    pub(crate) fn write(mut self, directory: &Path) -> Result<()> {
        fs::create_dir_all(directory).context("cannot make the directory of --results")?;
        let file = directory.join(format!("{}.json", self.name));
        if self.measures.iter().any(|measure| measure.part.is_some()) {
            self.earlier = self
                .other_parts(&file)
                .with_context(|| format!("cannot keep the other parts of {}", file.display()))?;
        }
        let json = serde_json::to_string_pretty(&self)? + "\n";
        fs::write(file, json).context("cannot write to --results")
    }

    /// The runs in `file`, without the parts that this one replaces.
    fn other_parts(&self, file: &Path) -> Result<Vec<Value>> {
        let text = match fs::read_to_string(file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            text => text?,
        };
        let mut newest: Value = serde_json::from_str(&text)?;
        let fields = newest.as_object_mut().context("it is not a report")?;
        let mut runs = match fields.remove("earlier") {
            Some(Value::Array(runs)) => runs,
            _ => Vec::new(),
        };
        runs.insert(0, newest);
        let stays = |old: &Value| {
            old["part"].as_str().is_some_and(|part| {
                self.measures
                    .iter()
                    .all(|new| new.part.as_deref() != Some(part))
            })
        };
        runs.retain_mut(|run| match run.get_mut("measures") {
            Some(Value::Array(measures)) => {
                measures.retain(stays);
                !measures.is_empty()
            }
            _ => false,
        });
        Ok(runs)
    }
}

/// Middle of the runs; of an even number, the mean of the two in the middle.
fn median(runs: &[f64]) -> f64 {
    let mut sorted = runs.to_vec();
    sorted.sort_by(f64::total_cmp);
    let middle = sorted.len() / 2;
    if sorted.len() % 2 == 1 {
        sorted[middle]
    } else {
        f64::midpoint(sorted[middle - 1], sorted[middle])
    }
}

/// Three digits that count, without an exponent.
fn number(value: f64) -> String {
    match value.abs() {
        size if size >= 1_000.0 || size == value.trunc().abs() => format!("{value:.0}"),
        size if size >= 100.0 => format!("{value:.1}"),
        size if size >= 1.0 => format!("{value:.2}"),
        _ => format!("{value:.3}"),
    }
}

/// The date in UTC, from the system's own program: a label is not worth a calendar library.
fn today() -> Result<String> {
    let output = Command::new("date")
        .args(["-u", "+%F"])
        .output()
        .context("cannot run date")?;
    ensure!(output.status.success(), "date failed");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_of_an_even_number_of_runs_is_between_the_middle_two() {
        assert_eq!(median(&[3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(&[4.0, 1.0, 2.0, 3.0]), 2.5);
    }

    #[test]
    fn a_goal_is_judged_by_the_median() {
        let measure = Measure::new("rate", "x", vec![0.1, 0.7, 0.8]);
        assert_eq!(measure.clone().goal(Goal::AtLeast(0.6)).met, Some(true));
        assert_eq!(measure.clone().goal(Goal::AtMost(0.6)).met, Some(false));
        assert_eq!(measure.met, None);
    }

    #[test]
    fn later_runs_of_the_same_figure_change_its_verdict() {
        let mut measure = Measure::new("rate", "x", vec![0.9]).goal(Goal::AtLeast(0.6));
        assert!(!measure.absorb(&Measure::new("rate", "MB/s", vec![7.0])));
        assert!(measure.absorb(&Measure::new("rate", "x", vec![0.1, 0.2])));
        assert_eq!((measure.median, measure.met), (0.2, Some(false)));
    }

    #[test]
    fn a_line_says_when_a_goal_is_missed() {
        let measure = Measure::new("rate", "x", vec![0.5]).goal(Goal::AtLeast(0.6));
        assert_eq!(
            measure.line(),
            "rate: 0.500 x (0.500 to 0.500), goal at least 0.600: MISSED"
        );
    }

    #[test]
    fn a_run_of_some_parts_keeps_the_others_with_their_command() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let write = |settings: &str, parts: &[&str]| -> Value {
            let machine = crate::machine::describe(Path::new(".")).expect("Linux");
            let measures = parts
                .iter()
                .map(|part| Measure::new(settings, "x", vec![1.0]).in_part((*part).to_owned()))
                .collect();
            let report = Report::new("groups", machine, 7, settings, measures).expect("a date");
            report.write(directory.path()).expect("it is written");
            let text = fs::read_to_string(directory.path().join("groups.json")).expect("a file");
            serde_json::from_str(&text).expect("JSON")
        };
        write("first", &["queue", "idle"]);
        write("second", &["queue"]);
        let file = write("third", &["queue"]);
        assert_eq!(file["measures"][0]["name"], "third");
        assert_eq!(file["earlier"].as_array().map(Vec::len), Some(1));
        let kept = &file["earlier"][0];
        assert_eq!(
            kept["command"],
            "cargo run --release -p kelda-bench -- first"
        );
        assert_eq!(kept["measures"].as_array().map(Vec::len), Some(1));
        assert_eq!(kept["measures"][0]["part"], "idle");
        assert_eq!(kept["storage_format"], 7);
        assert!(write("fourth", &["queue", "idle"])["earlier"].is_null());
    }

    #[test]
    fn numbers_keep_about_three_digits() {
        assert_eq!(number(35_000.4), "35000");
        assert_eq!(number(123.456), "123.5");
        assert_eq!(number(1.256), "1.26");
        assert_eq!(number(0.0123), "0.012");
        assert_eq!(number(0.0), "0");
    }
}
