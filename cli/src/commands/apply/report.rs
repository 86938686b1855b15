//! Shows a plan, for people and for programs.

use serde_json::{Value, json};

use super::{
    file::Document,
    plan::{Detail, Plan, Step},
};

/// The lines of one step.
pub(super) fn lines(step: &Step) -> Vec<String> {
    let mark = match step.action.words().0 {
        "create" => '+',
        "delete" => '-',
        _ => '~',
    };
    let title = format!("{mark} {}", step.action.title());
    let details = step
        .details
        .iter()
        .map(|Detail { key, from, to }| match (from, to) {
            (Some(from), Some(to)) => format!("    {key}: {from} -> {to}"),
            (Some(from), None) if mark == '~' => format!("    {key}: {from} -> removed"),
            (Some(only), None) | (None, Some(only)) => format!("    {key}: {only}"),
            (None, None) => format!("    {key}"),
        });
    [title].into_iter().chain(details).collect()
}

/// `done` says for each step whether it was taken.
pub(super) fn json(document: &Document, plan: &Plan, done: &[bool], is_dry_run: bool) -> Value {
    let changes = plan.steps.iter().zip(done).map(|(step, done)| {
        let (action, kind, name) = step.action.words();
        json!({"action": action, "kind": kind, "name": name, "details": step.details, "done": done})
    });
    let problems = plan.problems.iter();
    let problems =
        problems.map(|it| json!({"line": document.line(it), "message": it.failure.to_string()}));
    let warnings = plan.warnings.iter().map(|(topic, warning)| {
        let mut json = json!(warning);
        json["topic"] = topic.as_str().into();
        json
    });
    json!({
        "dry_run": is_dry_run,
        "changes": Vec::from_iter(changes),
        "notes": plan.notes,
        "warnings": Vec::from_iter(warnings),
        "problems": Vec::from_iter(problems),
    })
}
