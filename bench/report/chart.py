"""Draws Kelda beside its peers, from the case `peers`."""

import math
import re
from dataclasses import dataclass
from html import escape

from results import Figure, Result, number

PANEL_WIDTH, ROW_HEIGHT, MARGIN = 310, 172, 16
# Within a panel: where the values end, and where the bars begin.
VALUE_END, BAR_START, BAR_WIDTH = 116, 122, 156
BAR_HEIGHT, BAR_STEP = 14, 21
KELDA, PEER, INK = "#0b6bcb", "#7d8791", "#1f2328"
# By the heading of their row: the title of each panel, the end of its figures' names, its unit and its peers.
PANELS = {
    "Producers and readers": (
        ("1 KiB, one in flight, p50", "one record in flight, p50", "ms", ("NATS",)),
        ("one producer, batches", "one producer, default batches", "MB/s", ("Kafka",)),
        ("one reader", "one reader, from the page cache", "MB/s", ("Kafka",)),
    ),
    "Many callers, and delivery": (
        ("200 connections, 50 B", "200 connections, 50 B", "records/s", ("Redis",)),
        ("200 callers, 1,000 partitions", "1,000 partitions in turn", "records/s", ("NATS", "Redis")),
        ("produce to delivery, p99", "mode LOG, p99", "ms", ("NATS",)),
    ),
    "Queues": (
        ("8 workers that hold 256 each", "256 each, 1 KiB", "records/s", ("Kafka",)),
        ("8 workers that hold 1 each", "1 each, 100 B", "records/s", ("Redis", "RabbitMQ")),
        ("produce to delivery, p99", "mode QUEUE, p99", "ms", ("NATS", "RabbitMQ")),
    ),
}


@dataclass(frozen=True)
class Panel:
    """One load on several systems. A figure is None if its system was not measured."""

    title: str
    unit: str
    bars: dict[str, Figure | None]


def rows(results: dict[str, Result]) -> dict[str, list[Panel]]:
    """The panels, by the heading of their row."""
    peers = results.get("peers", Result([], []))
    return {
        heading: [
            Panel(title, unit, {it: peers.find(re.escape(f"{name}: {it} [{unit}]")) for it in ("Kelda", *systems)})
            for title, name, unit, systems in panels
        ]
        for heading, panels in PANELS.items()
    }


def axis_end(panel: Panel) -> float:
    """A round number above all runs."""
    figures = [it for it in panel.bars.values() if it]
    most = max((it.spread[1] if it.spread else it.median for it in figures), default=1)
    power = 10.0 ** math.floor(math.log10(most))
    return next(it * power for it in (1, 1.5, 2, 3, 4, 5, 6, 8, 10) if it * power >= most)


def render(results: dict[str, Result]) -> str:
    """The chart as SVG."""
    all_rows = rows(results)
    width, height = 3 * PANEL_WIDTH + MARGIN, len(all_rows) * ROW_HEIGHT + 2 * MARGIN
    shapes = [
        (
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" '
            f'viewBox="0 0 {width} {height}" font-family="DejaVu Sans, sans-serif" '
            f'font-size="12" fill="{INK}">'
        ),
        "<title>Kelda beside NATS, Kafka, Redis and RabbitMQ</title>",
        # Without a ground of its own it cannot be read on a dark page.
        f'<rect width="{width}" height="{height}" fill="white"/>',
    ]
    for place, (heading, row) in enumerate(all_rows.items()):
        top = MARGIN + place * ROW_HEIGHT
        shapes.append(_text(MARGIN, top + 12, heading, 'font-size="14" font-weight="bold"'))
        for column, panel in enumerate(row):
            left = MARGIN + column * PANEL_WIDTH
            shapes.append(f'<g transform="translate({left} {top + 36})">')
            shapes += [*draw(panel, axis_end(panel)), "</g>"]
    legend = (
        "Bars are medians; lines go from the lowest to the highest run. "
        "Each system has one node, and fsyncs before each ack."
    )
    shapes += [_text(MARGIN, height - MARGIN, legend), "</svg>"]
    return "\n".join(shapes) + "\n"


def draw(panel: Panel, end: float) -> list[str]:
    """The shapes of a panel whose axis goes from zero to `end`."""

    def x(value: float) -> float:
        return round(BAR_START + BAR_WIDTH * value / end, 1)

    better = "less" if panel.unit.startswith("ms") else "more"
    shapes = [
        _text(0, 0, panel.title, 'font-size="13"'),
        _text(0, 16, f"{panel.unit}, {better} is better", 'font-size="11" fill="#59636e"'),
    ]
    top, bottom = 26, 26 + len(panel.bars) * BAR_STEP
    for tick in (0, end / 2, end):
        shapes.append(f'<path d="M{x(tick)} {top - 3}V{bottom}" stroke="#e2e5e9"/>')
        style = 'font-size="10" text-anchor="middle"'
        shapes.append(_text(x(tick), bottom + 12, number(tick), style))
    for place, (system, figure) in enumerate(panel.bars.items()):
        y = top + place * BAR_STEP
        shapes.append(_text(0, y + 11, system))
        if figure is None:
            shapes.append(_text(BAR_START + 4, y + 11, "not measured"))
            continue
        shapes.append(_text(VALUE_END, y + 11, figure.value, 'text-anchor="end"'))
        shapes.append(
            f'<rect x="{BAR_START}" y="{y}" width="{x(figure.median) - BAR_START:.1f}" '
            f'height="{BAR_HEIGHT}" fill="{KELDA if system == "Kelda" else PEER}"/>'
        )
        if figure.spread:
            low, high = map(x, figure.spread)
            line = f"M{low} {y + BAR_HEIGHT // 2}H{high}"
            shapes.append(f'<path d="{line}" stroke="{INK}" stroke-width="1.5"/>')
    return shapes


def _text(x: float, y: float, text: str, style: str = "") -> str:
    attributes = f'x="{x}" y="{y}" {style}'.strip()
    return f"<text {attributes}>{escape(text, quote=False)}</text>"
