//! Reads the links, headings and inline code of Markdown, as far as this repository uses its syntax.

/// The text outside blocks of code.
fn prose(text: &str) -> String {
    let mut in_block = false;
    let lines = text.lines().filter(|line| {
        let is_fence = line.trim_start().starts_with("```");
        in_block ^= is_fence;
        !in_block && !is_fence
    });
    lines.flat_map(|line| [line, "\n"]).collect()
}

/// Every second piece of each paragraph between backticks: from 0 on its words, from 1 on its code.
fn pieces(text: &str, first: usize) -> Vec<String> {
    let prose = prose(text);
    let paragraphs = prose.split("\n\n");
    let pieces = paragraphs.flat_map(|it| it.split('`').skip(first).step_by(2));
    pieces.map(str::to_owned).collect()
}

pub(super) fn inline_code(text: &str) -> Vec<String> {
    pieces(text, 1)
}

/// The targets of links and images, except those with a scheme.
pub(super) fn links(text: &str) -> Vec<String> {
    let words = pieces(text, 0);
    let rests = words.iter().flat_map(|piece| piece.split("](").skip(1));
    let targets = rests.filter_map(|rest| Some(rest.split_once(')')?.0));
    let local = targets.filter(|target| !target.contains(':'));
    local.map(str::to_owned).collect()
}

/// The anchors of the headings. GitHub and mdBook make the same ones, given the settings in `book.toml`.
pub(super) fn anchors(text: &str) -> Vec<String> {
    let mut anchors = Vec::new();
    for line in prose(text).lines().filter(|line| line.starts_with('#')) {
        let Some(heading) = line.trim_start_matches('#').strip_prefix(' ') else {
            continue;
        };
        let slug = slug(heading);
        let mut anchor = slug.clone();
        // A repeated heading gets a number.
        let mut number = 0;
        while anchors.contains(&anchor) {
            number += 1;
            anchor = format!("{slug}-{number}");
        }
        anchors.push(anchor);
    }
    anchors
}

fn slug(heading: &str) -> String {
    let mut pieces = heading.trim().split("](");
    let first = pieces.next();
    // Only the text of a link counts.
    let after_links = pieces.map(|it| it.split_once(')').map_or(it, |(_, rest)| rest));
    let text: String = first.into_iter().chain(after_links).collect();
    let is_kept = |letter: &char| letter.is_alphanumeric() || "_- ".contains(*letter);
    let kept: String = text.chars().filter(is_kept).collect();
    kept.to_lowercase().replace(' ', "-")
}

#[test]
fn anchors_are_made_as_github_and_mdbook_make_them() {
    let text = "# From 0.2\n## `consume --group`\n```sh\n# a comment\n```\n\
        ## Why, [again](a.md)?\n### ttl_ms\n## From 0.2\n#2 is no heading\n";
    let expected = [
        "from-02",
        "consume---group",
        "why-again",
        "ttl_ms",
        "from-02-1",
    ];
    assert_eq!(anchors(text), expected);
}
