//! This build has everything that scripts could rely on in a release.
//!
//! `tests/releases/COMMIT/surface.txt` lists that for each release, one fact per line. The same code records a release and
//! checks a build, by running its binary. `probes` tries the lines about commands, flags, variables and keys;
//! `scenario` uses real nodes, and writes down their exit codes, JSON, routes and metrics.

mod binary;
mod help;
#[path = "../../../tests/support/cluster/leases.rs"]
mod leases;
mod probes;
mod release;
mod scenario;

use std::{collections::BTreeSet, env};

use self::{binary::Binary, probes::Probes, release::Release};

/// Facts about a binary, as the files have them.
type Lines = BTreeSet<String>;

/// The candidates that hold for a binary, and all that the scenario shows of it.
fn observe(binary: &Binary, candidates: &Lines) -> Lines {
    let mut lines = scenario::run(binary);
    lines.extend(Probes::new(binary).holding(candidates));
    lines
}

/// The lines of a release that a build lacks.
fn missing<'a>(promised: &'a Lines, observed: &Lines) -> Vec<&'a str> {
    let is_kept = |line: &str| match line.strip_suffix(" null") {
        // Null stands for a value that is not known, so it promises only the field.
        Some(field) if line.starts_with("json ") => {
            let field = format!("{field} ");
            let next = observed.range(field.clone()..).next();
            next.is_some_and(|it| it.starts_with(&field))
        }
        _ => observed.contains(line),
    };
    let lines = promised.iter().map(String::as_str);
    lines.filter(|line| !is_kept(line)).collect()
}

/// Writes the file of a new release. Its hidden names are those of earlier releases, and those that `help` lists.
fn record(commit: &str, binary: &Binary) {
    let file = Release::file_to_record(commit);
    let mut candidates = help::candidates(binary);
    candidates.extend(Release::all().into_iter().flat_map(|it| it.lines));
    let lines = observe(binary, &candidates);
    let untried = scenario::untried_commands(&lines);
    assert!(untried.is_empty(), "the scenario must run {untried:?}");
    Release::write(&file, &lines.into_iter().map(without_chance).collect());
}

/// A replica's lag is null until its first report, and only the steps with `topic describe` wait for that.
fn without_chance(line: String) -> String {
    match line.contains(".behind_") && !line.contains("topic describe") {
        true => line.replace(" integer", " null"),
        false => line,
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn this_build_has_every_line_of_every_release() {
    if let Some(path) = env::var_os("RECORD_BINARY") {
        let commit = env::var("RECORD_COMMIT").expect("RECORD_COMMIT names the release");
        record(&commit, &Binary::at(path));
    }
    let releases = Release::all();
    let candidates = releases.iter().flat_map(|it| it.lines.clone()).collect();
    let observed = observe(&Binary::this_build(), &candidates);
    let faults = Vec::from_iter(releases.iter().flat_map(|it| it.faults(&observed)));
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

#[test]
fn every_release_is_recorded() {
    let unrecorded = Release::unrecorded();
    assert!(unrecorded.is_empty(), "no surface.txt: {unrecorded:?}");
    let commits = Vec::from_iter(Release::all().into_iter().map(|it| it.commit));
    for first in ["302415a", "0388e2d", "c5468ae", "d052bfb"] {
        assert!(commits.iter().any(|it| it == first), "{commits:?}");
    }
}

/// A line that this build has, and one like it that stands for something that a release had and this build has lost.
const PLANTED: [(&str, &str); 17] = [
    ("command topic trim", "command topic shrink"),
    ("command top", "command topic list all"),
    ("flag produce --key VALUE", "flag produce --keys VALUE"),
    ("flag consume --follow", "flag consume --max"),
    ("short produce -k --key", "short produce -K --key"),
    ("short consume -f --follow", "short consume -z --follow"),
    (
        "call consume t --group g --mode=queue_by_key",
        "call consume t --group g --mode=queue_by_value",
    ),
    ("variable KELDA_RACK", "variable KELDA_RACKS"),
    ("key workers = 1", "key worker = 1"),
    ("exported RECORD_KEY", "exported RECORD_VALUE"),
    (
        "exit 4 alone: topic describe missing",
        "exit 1 alone: topic describe missing",
    ),
    (
        "json alone: topic describe t -o json: .id integer",
        "json alone: topic describe t -o json: .id string",
    ),
    (
        "json alone: GET /health: .status null",
        "json alone: GET /health: .stat null",
    ),
    (
        "route GET /health 200 application/json",
        "route GET /healthz 200 application/json",
    ),
    (
        "header GET /topics/web kelda-position",
        "header GET /topics/web kelda-place",
    ),
    ("metric kelda_topics gauge", "metric kelda_topic gauge"),
    (
        "label kelda_build_info version",
        "label kelda_build_info release",
    ),
];

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn a_removal_of_each_kind_is_noticed() {
    let removed = Lines::from(PLANTED.map(|(_, removed)| removed.to_owned()));
    let mut promised = Lines::from(PLANTED.map(|(kept, _)| kept.to_owned()));
    promised.extend(removed.clone());
    let observed = observe(&Binary::this_build(), &promised);
    assert_eq!(missing(&promised, &observed), Vec::from_iter(&removed));
}
