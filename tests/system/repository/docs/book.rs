//! The book has every page, and the paths that releases name still lead somewhere.

use super::{Files, assert_none, folder_of, links, markdown, resolve};

const SUMMARY: &str = "docs/SUMMARY.md";

/// The pages and anchors that the messages, help texts, alert rules and manifests of releases name, one a line.
const NAMED_BY_RELEASES: &str = include_str!("named_by_releases.txt");

/// Pages lie in folders. A file at the top of the manual only points from an old path to the new one.
pub(super) fn is_pointer(path: &str) -> bool {
    folder_of(path) == "docs"
        && path.ends_with(".md")
        && !["docs/README.md", SUMMARY].contains(&path)
}

fn unlisted_pages(files: &Files) -> Vec<String> {
    let links = markdown::links(files.text(SUMMARY).expect("the book has a summary"));
    let listed = Vec::from_iter(links.iter().filter_map(|link| resolve("docs", link)));
    let paths = files.documents().map(|(path, _)| path.to_owned());
    let pages = paths.filter(|it| it.starts_with("docs/") && it != SUMMARY && !is_pointer(it));
    let unlisted = pages.filter(|page| !listed.contains(page));
    unlisted
        .map(|page| format!("{page}: not in {SUMMARY}"))
        .collect()
}

fn faults_of_pointers(files: &Files, named: &str) -> Vec<String> {
    let mut faults = Vec::new();
    for target in named.lines() {
        faults.extend(links::fault(files, target).map(|fault| format!("{target}: {fault}")));
    }
    for (path, text) in files.documents().filter(|(path, _)| is_pointer(path)) {
        if !named.lines().any(|it| it.split('#').next() == Some(path)) {
            faults.push(format!(
                "{path}: no release names it, so it belongs in a folder"
            ));
        } else if markdown::links(text).is_empty() {
            faults.push(format!("{path}: points nowhere"));
        }
    }
    faults
}

#[test]
fn every_page_is_in_the_summary() {
    assert_none(&unlisted_pages(&Files::of_this_repository()));
}

#[test]
fn every_path_that_a_release_names_has_its_pointer() {
    assert_none(&faults_of_pointers(
        &Files::of_this_repository(),
        NAMED_BY_RELEASES,
    ));
}

#[test]
fn unlisted_pages_and_bad_pointers_are_found() {
    let files = Files::planted(&[
        (SUMMARY, "- [A](run/a.md)"),
        ("docs/a.md", "# A\n[moved](run/a.md)"),
        ("docs/empty.md", ""),
        ("docs/loose.md", "[a](run/a.md)"),
        ("docs/run/a.md", ""),
        ("docs/run/b.md", ""),
    ]);
    assert_eq!(
        unlisted_pages(&files),
        ["docs/run/b.md: not in docs/SUMMARY.md"]
    );
    let named = "docs/a.md#a\ndocs/a.md#gone\ndocs/empty.md\ndocs/gone.md\n";
    let expected = [
        "docs/a.md#gone: no such heading",
        "docs/gone.md: no such file",
        "docs/empty.md: points nowhere",
        "docs/loose.md: no release names it, so it belongs in a folder",
    ];
    assert_eq!(faults_of_pointers(&files, named), expected);
}
