"""The result of a run as one page of plots, which needs no other file."""

from html import escape
from itertools import pairwise

from .recorder import Recorder
from .resources import Series

WIDTH, HEIGHT, LEFT, BOTTOM = 480, 130, 44, 20
COLOURS = ("#0072b2", "#e69f00", "#009e73")
STYLE = """
body { font: 15px system-ui, sans-serif; max-width: 1040px; margin: 2em auto; padding: 0 1em }
section { display: grid; grid-template-columns: repeat(auto-fit, minmax(420px, 1fr)); gap: 1em }
figure { margin: 0 } svg { width: 100%; font-size: 11px } pre { white-space: pre-wrap }
"""


def frame(caption: str, shapes: list[str], end: float, height: int = HEIGHT) -> str:
    """Adds the axis of time."""
    for minute in range(0, int(end / 60) + 1, max(int(end / 360), 1)):
        x, label = LEFT + minute * 60 / end * WIDTH, minute or "0 min"
        shapes.append(f'<text x="{x}" y="{height + 14}" text-anchor="middle">{label}</text>')
    shapes.append(f'<path d="M{LEFT} 0V{height}h{WIDTH}" fill="none" stroke="#888"/>')
    svg = f'<svg viewBox="0 -8 {LEFT + WIDTH + 24} {height + BOTTOM + 8}">{"".join(shapes)}</svg>'
    return f"<figure><figcaption>{caption}</figcaption>{svg}</figure>"


def plot(title: str, lines: dict[str, Series], end: float) -> str:
    top = max((value for series in lines.values() for _, value in series), default=0) or 1
    shapes, legend = [], []
    for y, value in ((0, top), (HEIGHT / 2, top / 2), (HEIGHT, 0)):
        label = f"{value:.0f}" if top >= 10 else f"{value:.2f}"
        shapes.append(f'<text x="{LEFT - 4}" y="{y + 4}" text-anchor="end">{label}</text>')
    for (name, series), colour in zip(lines.items(), COLOURS, strict=False):
        points = (
            f"{LEFT + at / end * WIDTH:.1f},{(1 - it / top) * HEIGHT:.1f}" for at, it in series
        )
        # The first line is on top.
        shapes.insert(0, f'<polyline points="{" ".join(points)}" fill="none" stroke="{colour}"/>')
        legend.append(f'<b style="color: {colour}">{escape(name)}</b>')
    return frame(f"{' '.join(legend)} {escape(title)}", shapes, end)


def timeline(title: str, spans: list[tuple[float, float, str]], end: float) -> str:
    names = list(dict.fromkeys(name for _, _, name in spans))
    shapes = []
    for since, until, name in spans:
        x, width = LEFT + since / end * WIDTH, max((until - since) / end * WIDTH, 1)
        box = f'x="{x:.1f}" y="{names.index(name) * 22 + 12}" width="{width:.1f}" height="7"'
        shapes.append(f'<rect {box} fill="{COLOURS[0]}"/>')
    for row, name in enumerate(names):
        shapes.append(f'<text x="{LEFT + 4}" y="{row * 22 + 9}">{escape(name)}</text>')
    return frame(title, shapes, end, max(len(names) * 22 + 2, HEIGHT))


def rates(series: Series) -> Series:
    """Per second, over about half a minute."""
    return [(t1, (n1 - n0) / (t1 - t0)) for (t0, n0), (t1, n1) in pairwise(series[::6])]


def render(recorder: Recorder, fired: dict[str, list[float]], verdict: str, setup: str) -> str:
    end = recorder.now()
    moments = [(at - recorder.began, name) for name, times in fired.items() for at in times]
    history = timeline("Events", recorder.events, end)
    history += timeline("Firing alerts", [(at, at + 5, name) for at, name in moments], end)
    nodes = "".join(plot(name, lines, end) for name, lines in recorder.resources.items())
    work = ""
    for program in recorder.programs:
        series = recorder.progress[program.user.name]
        title = f"{program.unit} per second, {series[-1][1] if series else 0:,.0f} in all"
        work += plot(title, {program.user.name: rates(series)}, end)
    return f"""<!doctype html><html lang="en"><meta charset="utf-8"><title>Warlock soak</title>
<meta name="viewport" content="width=device-width"><style>{STYLE}</style>
<h1>Warlock soak</h1><pre>{escape(verdict)}</pre><p>{escape(setup)}</p><section>{history}</section>
<h2>Nodes</h2><p>Only m3 restarts after the upgrade. The master is mostly on m1.</p>
<section>{nodes}</section>
<h2>Programs</h2><section>{work}</section></html>
"""
