"""Draws the rates of two systems as an SVG bar chart, with a panel for each disk."""

from html import escape
from typing import NamedTuple

WIDTH = 760
LABELS_WIDTH = 190
# The space behind the longest bar, for its figures.
FIGURES_WIDTH = 100
TOP = 64
ROW_HEIGHT = 42
BAR_HEIGHT = 15
BASE_COLOUR, OWN_COLOUR = "#94a3b8", "#b45309"


class Rates(NamedTuple):
    """Orders per second under one load."""

    base: float
    own: float


def text(x: float, y: float, words: str, style: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}"{style}>{escape(words)}</text>'


def bar(x: float, y: float, width: float, colour: str, label: str) -> list[str]:
    size = f'width="{width:.1f}" height="{BAR_HEIGHT}"'
    shape = f'<rect x="{x:.0f}" y="{y:.0f}" {size} fill="{colour}"/>'
    return [shape, text(x + width + 5, y + BAR_HEIGHT - 3, label)]


def rounded(value: float) -> str:
    """Rounds to three significant digits."""
    return f"{float(f'{value:.3g}'):,.10g}"


def draw(title: str, names: tuple[str, str], panels: dict[str, dict[str, Rates]]) -> str:
    """Returns the chart. Every panel has the same loads, and all have one scale."""
    loads = list(next(iter(panels.values())))
    height, panel_width = TOP + ROW_HEIGHT * len(loads), (WIDTH - LABELS_WIDTH) / len(panels)
    highest = max(max(rates) for panel in panels.values() for rates in panel.values())
    scale, bold = (panel_width - FIGURES_WIDTH) / highest, ' font-weight="bold"'
    parts = [
        f"<title>{escape(title)}</title>",
        f'<rect width="{WIDTH}" height="{height}" rx="8" fill="#fff"/>',
        text(12, 24, title, bold),
        *bar(WIDTH - 240, 12, BAR_HEIGHT, BASE_COLOUR, names[0]),
        *bar(WIDTH - 110, 12, BAR_HEIGHT, OWN_COLOUR, names[1]),
    ]
    for row, load in enumerate(loads):
        parts.append(text(12, TOP + row * ROW_HEIGHT + BAR_HEIGHT + 5, load))
    for column, (heading, panel) in enumerate(panels.items()):
        x = LABELS_WIDTH + column * panel_width
        parts.append(text(x, TOP - 10, heading, bold))
        for row, (base, own) in enumerate(panel.values()):
            y, label = TOP + row * ROW_HEIGHT, f"{rounded(own)} ({own / base:.1f}×)"
            parts += bar(x, y, base * scale, BASE_COLOUR, rounded(base))
            parts += bar(x, y + BAR_HEIGHT + 1, own * scale, OWN_COLOUR, label)
    size = f'width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}"'
    font = 'font-family="sans-serif" font-size="12" fill="#1f2933"'
    body = "".join(f"  {part}\n" for part in parts)
    return f'<svg xmlns="http://www.w3.org/2000/svg" {size} {font}>\n{body}</svg>\n'
