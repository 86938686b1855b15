//! Links in documents, and mentions of the manual in other files, lead to a file and a heading that exist.

use super::{Files, assert_none, book::is_pointer, folder_of, markdown, resolve};

/// Why `target`, a path from the root with an optional anchor, is a bad link.
pub(super) fn fault(files: &Files, target: &str) -> Option<&'static str> {
    let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
    let has_heading = |text| markdown::anchors(text).iter().any(|it| it == anchor);
    if !files.has(path) {
        Some("no such file")
    } else if !anchor.is_empty() && !files.text(path).is_some_and(has_heading) {
        Some("no such heading")
    } else {
        None
    }
}

/// As [`fault`], but only a release may name a pointer: the site does not have these pages.
fn fault_of_today(files: &Files, target: &str) -> Option<&'static str> {
    let path = target.split('#').next()?;
    fault(files, target).or(is_pointer(path).then_some("this page has moved"))
}

fn dead_links(files: &Files) -> Vec<String> {
    let mut dead = Vec::new();
    for (document, text) in files.documents() {
        for link in markdown::links(text) {
            let target = if link.starts_with('#') {
                Some(format!("{document}{link}"))
            } else {
                resolve(folder_of(document), &link)
            };
            let fault = match target {
                Some(target) => fault_of_today(files, &target),
                None => Some("outside the repository"),
            };
            dead.extend(fault.map(|fault| format!("{document}: {link}: {fault}")));
        }
    }
    dead
}

/// The pages of the manual that a text names from the root, with their anchors.
fn mentions(text: &str) -> impl Iterator<Item = &str> {
    text.match_indices("docs/").filter_map(|(start, _)| {
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "_-./#".contains(it);
        let word = text[start..].split(|it| !is_plain(it)).next()?;
        // A full stop ends the sentence, and a program appends the anchor after a bare `#`.
        let word = word.trim_end_matches(['.', '#']);
        word.split('#').next()?.ends_with(".md").then_some(word)
    })
}

fn dead_mentions(files: &Files) -> Vec<String> {
    // These tests name old and planted pages.
    let is_checked =
        |path: &str| !path.ends_with(".md") && !path.starts_with("tests/system/repository/docs/");
    let mut dead = Vec::new();
    for (path, text) in files.current().filter(|(path, _)| is_checked(path)) {
        for mention in mentions(text) {
            let fault = fault_of_today(files, mention);
            dead.extend(fault.map(|fault| format!("{path}: {mention}: {fault}")));
        }
    }
    dead
}

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    assert_none(&dead_links(&Files::of_this_repository()));
}

#[test]
fn every_page_that_source_messages_and_manifests_name_exists() {
    assert_none(&dead_mentions(&Files::of_this_repository()));
}

#[test]
fn dead_links_are_found() {
    let page = "# Top\n[a](#top) [`b`](../../README.md#start) [c](../run/) [d](https://example.com/x)\n\
        `[code](gone.md)`\n```\n[code](gone.md)\n```\n\
        [e](#gone) ![f](gone.png) [g](../../README.md#gone) [h](../old.md) [i](../../../x)\n";
    let files = Files::planted(&[
        ("README.md", "## Start\n"),
        ("docs/old.md", ""),
        ("docs/run/a.md", page),
        ("tests/releases/old/notes.md", "[frozen](gone.md)"),
    ]);
    let expected = [
        "docs/run/a.md: #gone: no such heading",
        "docs/run/a.md: gone.png: no such file",
        "docs/run/a.md: ../../README.md#gone: no such heading",
        "docs/run/a.md: ../old.md: this page has moved",
        "docs/run/a.md: ../../../x: outside the repository",
    ];
    assert_eq!(dead_links(&files), expected);
}

#[test]
fn dead_mentions_are_found() {
    let source = "// See docs/run/a.md#top. \"docs/run/a.md#gone\", `docs/run/b.md`, docs/images/";
    let files = Files::planted(&[("docs/run/a.md", "# Top\n"), ("src/a.rs", source)]);
    let expected = [
        "src/a.rs: docs/run/a.md#gone: no such heading",
        "src/a.rs: docs/run/b.md: no such file",
    ];
    assert_eq!(dead_mentions(&files), expected);
}
