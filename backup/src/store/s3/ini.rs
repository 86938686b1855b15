//! The syntax of AWS's shared files, `config` and `credentials`.

use std::collections::BTreeMap;

/// The keys are in lower case. A key that is indented below `s3 =` is `s3.KEY`.
pub(super) type Section = BTreeMap<String, String>;

/// Returns the sections by their titles, such as `profile prod`. It skips the lines that it cannot read.
pub(super) fn parse(text: &str) -> BTreeMap<String, Section> {
    let mut sections = BTreeMap::<String, Section>::new();
    let mut title = None;
    // The last key without a value, and its indentation.
    let mut parent: Option<(String, usize)> = None;
    for raw in text.trim_start_matches('\u{feff}').lines() {
        let (line, indent) = (raw.trim(), raw.len() - raw.trim_start().len());
        if line.starts_with(['#', ';']) {
            continue;
        }
        if let Some((inside, _)) = line.strip_prefix('[').and_then(|it| it.split_once(']')) {
            let words = inside.split_whitespace().map(|it| it.trim_matches('"'));
            let name = Vec::from_iter(words).join(" ");
            sections.entry(name.clone()).or_default();
            (title, parent) = (Some(name), None);
        } else if let Some((key, value)) = line.split_once(['=', ':'])
            && let Some(section) = title.as_ref().and_then(|it| sections.get_mut(it))
        {
            let (key, value) = (key.trim().to_lowercase(), value.trim().to_owned());
            parent = parent.filter(|(_, outer)| indent > *outer);
            match &parent {
                Some((outer, _)) if !value.is_empty() => {
                    section.insert(format!("{outer}.{key}"), value);
                }
                Some(_) => {}
                None if value.is_empty() => parent = Some((key, indent)),
                None => {
                    section.insert(key, value);
                }
            }
        }
    }
    sections
}
