//! Draws a flame graph: each function is a box on top of its caller, as wide as its share of the samples.

use super::{FREQUENCY, Samples, Stack};

const WIDTH: f64 = 1200.0;
const ROW_HEIGHT: usize = 16;
/// Of a monospace font of 11 pixels.
const LETTER_WIDTH: f64 = 6.7;
/// Narrower boxes are left out, which bounds the size of the picture.
const BOX_WIDTH_MIN: f64 = 0.5;
const IDLE_HINT: &str = ". The node was idle: profile it under load, or for longer.";

/// A box; `start` and `count` are in samples.
#[derive(Debug, PartialEq, Eq)]
struct Frame<'a> {
    name: &'a str,
    depth: usize,
    start: i64,
    count: i64,
}

/// An SVG document without scripts.
pub(super) fn draw(samples: &Samples) -> String {
    let mut stacks: Vec<&Stack> = samples.stacks.iter().collect();
    stacks.sort_by(|a, b| a.names.cmp(&b.names));
    let total: i64 = stacks.iter().map(|stack| stack.count).sum();
    let mut frames = Vec::new();
    lay_out(&stacks, 0, 0, &mut frames);
    frames.retain(|frame| frame.count as f64 * WIDTH >= total as f64 * BOX_WIDTH_MIN);
    let depth_max = frames.iter().map(|frame| frame.depth).max().unwrap_or(0);
    // Two rows are for the heading.
    let height = (depth_max + 3) * ROW_HEIGHT;
    let boxes: String = frames.iter().map(|it| it.draw(total, height)).collect();
    let seconds = samples.duration.as_secs();
    let cpu_seconds = total as f64 / f64::from(FREQUENCY);
    let hint = if total == 0 { IDLE_HINT } else { "" };
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" height="{height}" font-family="monospace" font-size="11">
<rect width="100%" height="100%" fill="white"/>
<text x="3" y="18" font-size="14">Kelda: {cpu_seconds:.2} s of CPU in {seconds} s{hint}</text>
{boxes}</svg>
"#
    )
}

/// Adds the boxes of sorted stacks that are the same below `depth`.
fn lay_out<'a>(stacks: &[&'a Stack], depth: usize, mut start: i64, frames: &mut Vec<Frame<'a>>) {
    for same in stacks.chunk_by(|a, b| a.names.get(depth) == b.names.get(depth)) {
        let count: i64 = same.iter().map(|stack| stack.count).sum();
        if let Some(name) = same[0].names.get(depth) {
            frames.push(Frame {
                name,
                depth,
                start,
                count,
            });
            lay_out(same, depth + 1, start, frames);
        }
        start += count;
    }
}

impl Frame<'_> {
    fn draw(&self, total: i64, height: usize) -> String {
        let share = |count: i64| count as f64 / total as f64;
        let (x, width) = (share(self.start) * WIDTH, share(self.count) * WIDTH);
        let y = height - (self.depth + 1) * ROW_HEIGHT;
        let (count, percent) = (self.count, share(self.count) * 100.0);
        // From red to yellow, and the same in every picture.
        let hue = self.name.bytes().map(usize::from).sum::<usize>() % 55;
        let name = escape(self.name);
        let label = escape(&shorten(self.name, ((width - 4.0) / LETTER_WIDTH) as usize));
        format!(
            r#"<g transform="translate({x:.1} {y})"><title>{name} ({count} samples, {percent:.1} %)</title><rect width="{width:.1}" height="15" fill="hsl({hue},90%,68%)"/><text x="2" y="11">{label}</text></g>
"#
        )
    }
}

/// Keeps the end of a path, which says most.
fn shorten(name: &str, letters_max: usize) -> String {
    match name.chars().count().saturating_sub(letters_max) {
        0 => name.to_owned(),
        _ if letters_max < 4 => String::new(),
        excess => "…".chars().chain(name.chars().skip(excess + 1)).collect(),
    }
}

/// For the content of an element. XML has no way to write most control characters.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn picture(stacks: &[(&str, i64)]) -> String {
        let stacks = stacks.iter().map(|&(names, count)| Stack {
            names: names.split(';').map(Into::into).collect(),
            count,
        });
        draw(&Samples {
            start_ms: 0,
            duration: Duration::from_secs(1),
            stacks: stacks.collect(),
        })
    }

    #[test]
    fn a_function_stands_on_its_caller_and_is_as_wide_as_its_share() {
        let svg = picture(&[("a;b", 2), ("c;b", 4), ("a", 1), ("a;b", 3)]);
        let boxes = [
            r#"(0.0 48)"><title>a (6 samples, 60.0 %)</title><rect width="720.0""#,
            r#"(120.0 32)"><title>b (5 samples, 50.0 %)</title><rect width="600.0""#,
            r#"(720.0 48)"><title>c (4 samples, 40.0 %)</title><rect width="480.0""#,
            r#"(720.0 32)"><title>b (4 samples, 40.0 %)</title><rect width="480.0""#,
        ];
        assert!(boxes.iter().all(|it| svg.contains(it)), "{svg}");
        assert_eq!(svg.matches("<g ").count(), boxes.len());
    }

    #[test]
    fn names_are_escaped_and_cut_between_letters() {
        let svg = picture(&[("<&T>\0", 1)]);
        assert_eq!(svg.matches("&lt;&amp;T&gt; ").count(), 2, "{svg}");
        assert_eq!(shorten("äöüäöü", 4), "…äöü");
    }

    #[test]
    fn an_idle_node_and_rare_functions_have_no_boxes() {
        let end = format!("0.00 s of CPU in 1 s{IDLE_HINT}</text>\n</svg>\n");
        assert!(picture(&[]).ends_with(&end));
        assert!(!picture(&[("a", 1)]).contains(IDLE_HINT));
        assert!(!picture(&[("common", 10_000), ("rare", 1)]).contains("rare"));
    }
}
