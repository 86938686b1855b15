//! Draws a snapshot. Everything fits into 80 x 24; a larger terminal gets longer names, sparklines and lists.

use ratatui::{
    Frame,
    layout::{
        Constraint::{Fill, Length},
        Layout, Rect,
    },
    style::{Color, Style, Stylize as _},
    text::Line,
    widgets::{Block, RenderDirection, Sparkline},
};

use super::{
    history::{History, Rates},
    snapshot::{NodeFigures, READY, Snapshot},
    text,
};

/// Widths of the columns after the name. One space stands before each.
const NODE_COLUMNS: [usize; 11] = [9, 5, 4, 5, 4, 4, 5, 5, 5, 5, 5];
const TOPIC_COLUMNS: [usize; 4] = [5, 5, 7, 8];
const NAME_WIDTH_MIN: usize = 8;
const NAME_WIDTH_MAX: usize = 32;
const PROBLEMS_MAX: usize = 2;
/// Rows that the list of nodes leaves to everything else.
const OTHER_ROWS: u16 = 15;

/// The state that lasts from one picture to the next.
#[derive(Default)]
pub(super) struct Screen {
    pub(super) history: History,
    /// Number of nodes that are scrolled out at the top.
    pub(super) scrolled: usize,
}

impl Screen {
    pub(super) fn draw(&mut self, frame: &mut Frame<'_>, snapshot: &Snapshot) {
        let room = frame.area().height.saturating_sub(OTHER_ROWS).max(1);
        let shown = snapshot.nodes.len().min(room.into());
        self.scrolled = self.scrolled.min(snapshot.nodes.len() - shown);
        let notes = self.notes(snapshot, shown);
        let [head, charts, nodes, topics, foot] = Layout::vertical([
            Length(2),
            Length(6),
            Length(shown as u16 + 2),
            Fill(1),
            Length(notes.len() as u16),
        ])
        .areas(frame.area());
        draw_lines(frame, head, summary(snapshot));
        self.draw_charts(frame, charts, snapshot);
        draw_nodes(frame, nodes, &snapshot.nodes[self.scrolled..][..shown]);
        self.draw_topics(frame, topics, snapshot);
        draw_lines(frame, foot, notes);
    }

    fn draw_charts(&self, frame: &mut Frame<'_>, area: Rect, snapshot: &Snapshot) {
        let [left, right] = Layout::horizontal([Fill(1); 2]).areas(area);
        let [title_in, title_out] = text::traffic(snapshot);
        for (area, title, rates, color) in [
            (left, title_in, &self.history.records_in, Color::Green),
            (right, title_out, &self.history.records_out, Color::Cyan),
        ] {
            let block = Block::bordered().title(format!(" {title} "));
            draw_sparkline(frame, block.inner(area), rates, color);
            frame.render_widget(block, area);
        }
    }

    fn draw_topics(&self, frame: &mut Frame<'_>, area: Rect, snapshot: &Snapshot) {
        let width = area.width / 3 * 2;
        let headings = row(&text::TOPIC_HEADINGS, &TOPIC_COLUMNS, width);
        let [table, _, trends] =
            Layout::horizontal([Length(headings.len() as u16), Length(2), Fill(1)]).areas(area);
        draw_lines(frame, area, [Line::from(headings + "  TREND").reversed()]);
        let places = table.rows().zip(trends.rows()).skip(1);
        for ((cells, trend), topic) in places.zip(&snapshot.topics) {
            frame.render_widget(row(&text::topic_row(topic), &TOPIC_COLUMNS, width), cells);
            if let Some(rates) = self.history.topics.get(&topic.name) {
                draw_sparkline(frame, trend, rates, Color::Blue);
            }
        }
    }

    fn notes(&self, snapshot: &Snapshot, shown: usize) -> Vec<Line<'static>> {
        let (first, all) = (self.scrolled + 1, snapshot.nodes.len());
        let hint = if shown < all {
            format!(
                "up, down: nodes {first} to {} of {all}",
                self.scrolled + shown
            )
        } else {
            "WAIT, REF/s: throttled by quotas".to_owned()
        };
        let help = Line::from(format!("q: quit   *: leads the catalog   {hint}")).dim();
        let problems = text::problems(snapshot).take(PROBLEMS_MAX);
        problems
            .map(|it| Line::from(it).red())
            .chain([help])
            .collect()
    }
}

fn summary(snapshot: &Snapshot) -> [Line<'static>; 2] {
    let color = if snapshot.leaderless_partition_count > 0 {
        Color::Red
    } else if snapshot.under_replicated_partition_count > 0 {
        Color::Yellow
    } else {
        Color::Reset
    };
    [
        Line::from(format!("kelda top: {}", text::cluster(snapshot))).bold(),
        Line::from(text::partitions(snapshot)).fg(color),
    ]
}

fn draw_nodes(frame: &mut Frame<'_>, area: Rect, nodes: &[NodeFigures]) {
    let headings = Line::from(row(&text::NODE_HEADINGS, &NODE_COLUMNS, area.width)).reversed();
    let rows = nodes.iter().map(|node| {
        let throttled = [node.throttled_streams, node.refused_calls_per_second];
        let color = match node.state {
            READY if throttled.iter().flatten().any(|it| *it > 0.0) => Color::Yellow,
            READY => Color::Reset,
            _ => Color::Red,
        };
        Line::from(row(&text::node_row(node), &NODE_COLUMNS, area.width)).fg(color)
    });
    draw_lines(frame, area, [headings].into_iter().chain(rows));
}

fn draw_lines(frame: &mut Frame<'_>, area: Rect, lines: impl IntoIterator<Item = Line<'static>>) {
    for (place, line) in area.rows().zip(lines) {
        frame.render_widget(line, place);
    }
}

fn draw_sparkline(frame: &mut Frame<'_>, area: Rect, rates: &Rates, color: Color) {
    // A peak that has left the picture must not set its scale.
    let visible = rates.iter().copied().take(area.width.into());
    let sparkline = Sparkline::default()
        .data(visible)
        .direction(RenderDirection::RightToLeft)
        .style(Style::new().fg(color));
    frame.render_widget(sparkline, area);
}

/// A name, and the other cells at the right of their columns. A long name keeps its end, where names mostly differ.
fn row(cells: &[impl AsRef<str>], columns: &[usize], width: u16) -> String {
    let taken = columns.iter().sum::<usize>() + columns.len();
    let room = usize::from(width).saturating_sub(taken);
    let room = room.clamp(NAME_WIDTH_MIN, NAME_WIDTH_MAX);
    let name = cells[0].as_ref();
    let mut row = match name.chars().count().saturating_sub(room) {
        0 => format!("{name:room$}"),
        excess => "…".chars().chain(name.chars().skip(excess + 1)).collect(),
    };
    for (cell, &width) in cells[1..].iter().zip(columns) {
        row.push_str(&format!(" {:>width$}", cell.as_ref()));
    }
    row
}
