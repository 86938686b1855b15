"""Draws Kelda beside its peers, from the cases `door` and `clients`."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from html import escape

from results import Figure, Result, number

PANEL_WIDTH, ROW_HEIGHT, MARGIN = 310, 172, 16
# Within a panel: where the values end, and where the bars begin.
VALUE_END, BAR_START, BAR_WIDTH = 96, 102, 176
BAR_HEIGHT, BAR_STEP = 14, 21
KELDA, PEER, PEER_WITHOUT_FSYNC, INK = "#0b6bcb", "#7d8791", "#d3d8dd", "#1f2328"


@dataclass(frozen=True)
class Panel:
    """One load on three systems. A figure is None if its system was not measured."""

    title: str
    unit: str
    bars: dict[str, Figure | None]
    peers_fsync: bool = True


def rows(results: dict[str, Result]) -> dict[str, list[Panel]]:
    """The panels, by the heading of their row."""
    door, clients = results["door"], results["clients"]

    def small(title: str, unit: str, pattern: str) -> Panel:
        systems = ("Kelda", "NATS", "Redis")
        return Panel(title, unit, {it: door.find(pattern.format(it)) for it in systems})

    def library(language: str, title: str, own: str, peers: str) -> Panel:
        bars = {"Kelda": clients.find(rf"^{language}, Kelda, {own} \[MB/s")}
        for peer in ("Kafka", "NATS"):
            bars[peer] = clients.find(rf"^{language}, \S+ on {peer}, {peers} \[MB/s")
        return Panel(title, "MB/s", bars, peers_fsync=peers != "producer by default")

    panels = {
        "Single records, one node; all with an fsync before each ack": [
            small("1 KiB, one in flight", "ms (p50)", r"p50 of {} \["),
            small("200 producers, 200 connections", "records/s", r" 200 conn.*, {} \["),
            small("200 producers, 2 connections", "records/s", r" 2 conn.*, {} \["),
        ]
    }
    for it in ("Go", "Python"):
        panels[f"Client libraries for {it}, records of 1 KiB, one node"] = [
            library(it, "producer, all with fsync", "producer", "producer with fsync"),
            library(it, "producer, only Kelda with fsync", "producer", "producer by default"),
            library(it, "reader", "reader", "reader"),
        ]
    return panels


def axis_end(panels: Sequence[Panel], unit: str) -> float:
    """A round number above all runs. Panels of one unit share it, so bars compare."""
    figures = [it for one in panels if one.unit == unit for it in one.bars.values() if it]
    most = max((it.spread[1] if it.spread else it.median for it in figures), default=1)
    power = 10.0 ** math.floor(math.log10(most))
    return next(it * power for it in (1, 1.5, 2, 3, 4, 5, 6, 8, 10) if it * power >= most)


def render(results: dict[str, Result]) -> str:
    """The chart as SVG."""
    all_rows = rows(results)
    panels = [panel for row in all_rows.values() for panel in row]
    width, height = 3 * PANEL_WIDTH + MARGIN, len(all_rows) * ROW_HEIGHT + 2 * MARGIN
    shapes = [
        (
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" '
            f'viewBox="0 0 {width} {height}" font-family="DejaVu Sans, sans-serif" '
            f'font-size="12" fill="{INK}">'
        ),
        "<title>Kelda beside NATS, Redis and Kafka</title>",
        # Without a ground of its own it cannot be read on a dark page.
        f'<rect width="{width}" height="{height}" fill="white"/>',
    ]
    for place, (heading, row) in enumerate(all_rows.items()):
        top = MARGIN + place * ROW_HEIGHT
        shapes.append(_text(MARGIN, top + 12, heading, 'font-size="14" font-weight="bold"'))
        for column, panel in enumerate(row):
            left = MARGIN + column * PANEL_WIDTH
            shapes.append(f'<g transform="translate({left} {top + 36})">')
            shapes += [*draw(panel, axis_end(panels, panel.unit)), "</g>"]
    legend = (
        "Bars are medians; lines go from the lowest to the highest run. "
        "Pale bars: the peer's default, which acknowledges before the fsync."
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
        peer = PEER if panel.peers_fsync else PEER_WITHOUT_FSYNC
        shapes.append(_text(VALUE_END, y + 11, figure.value, 'text-anchor="end"'))
        shapes.append(
            f'<rect x="{BAR_START}" y="{y}" width="{x(figure.median) - BAR_START:.1f}" '
            f'height="{BAR_HEIGHT}" fill="{KELDA if system == "Kelda" else peer}"/>'
        )
        if figure.spread:
            low, high = map(x, figure.spread)
            line = f"M{low} {y + BAR_HEIGHT // 2}H{high}"
            shapes.append(f'<path d="{line}" stroke="{INK}" stroke-width="1.5"/>')
    return shapes


def _text(x: float, y: float, text: str, style: str = "") -> str:
    attributes = f'x="{x}" y="{y}" {style}'.strip()
    return f"<text {attributes}>{escape(text, quote=False)}</text>"
