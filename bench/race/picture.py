"""The write downtimes of a race as an SVG chart: a dot for each round, on a logarithmic axis."""

from html import escape
from math import log10

from bench.race.results import Results
from bench.race.rounds import FAULTS, WORKLOADS, Round
from bench.workloads import EMPTY

_WIDTH, _LEFT, _RIGHT, _TOP = 880, 284, 856, 72
_LINE, _GAP = 18, 14
_TICKS = (0.03, 0.1, 0.3, 1, 3, 10, 30, 100)
_STYLE = """\
  .page { fill: #ffffff; stroke: #d0d7de } .lane { fill: #f6f8fa; fill-opacity: 0.6 }
  .grid { stroke: #d0d7de }
  text { fill: #1f2328 } .soft { fill: #59636e } .head { font-weight: 600 }
  .f0 { fill: #cf222e; stroke: #cf222e } .f1 { fill: #8250df; stroke: #8250df }
  .f2 { fill: #9a6700; stroke: #9a6700 } .f3 { fill: #0969da; stroke: #0969da }
  .asynchronous { fill-opacity: 0 }
  @media (prefers-color-scheme: dark) {
    .page { fill: #0d1117; stroke: #3d444d } .lane { fill: #151b23 } .grid { stroke: #3d444d }
    text { fill: #f0f6fc } .soft { fill: #9198a1 } .f0 { fill: #f85149; stroke: #f85149 }
    .f1 { fill: #ab7df8; stroke: #ab7df8 } .f2 { fill: #d29922; stroke: #d29922 }
    .f3 { fill: #4493f8; stroke: #4493f8 }
  }
"""


def draw(results: Results) -> str:
    """Return the chart of the lightest workload that was raced."""
    workload = min((r.workload for r in results.rounds), key=list(WORKLOADS).index, default=EMPTY)
    lane = _LINE * len(FAULTS)
    height = _TOP + len(results.settings) * (lane + _GAP) + 30
    when = f"{results.date}, load {results.load:.1f}"
    parts = [
        *_grid(height),
        *_legend(workload, {each.fault for each in results.rounds}),
        f'<text class="soft" x="20" y="{height - 10}" font-size="11">{when}</text>',
    ]
    for number, (title, settings) in enumerate(results.settings.items()):
        top = _TOP + number * (lane + _GAP)
        rounds = [r for r in results.rounds if (r.competitor, r.workload) == (title, workload)]
        parts += _lane(title, settings, rounds, top, lane)
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {_WIDTH} {height}" font-family='
        '"system-ui, -apple-system, \'Segoe UI\', Helvetica, Arial, sans-serif" font-size="13">\n'
        "<title>Write downtime of each tool</title>\n"
        f"<style>\n{_STYLE}</style>\n"
        f'<rect class="page" x="0.5" y="0.5" width="{_WIDTH - 1}" height="{height - 1}" rx="8"/>\n'
        + "\n".join(parts)
        + "\n</svg>\n"
    )


def _x(seconds: float) -> float:
    low, high = log10(_TICKS[0]), log10(_TICKS[-1])
    share = (log10(max(seconds, _TICKS[0])) - low) / (high - low)
    return round(_LEFT + min(share, 1.0) * (_RIGHT - _LEFT), 1)


def _grid(height: int) -> list[str]:
    found: list[str] = []
    for tick in _TICKS:
        x = _x(tick)
        found.append(f'<path class="grid" d="M{x} {_TOP - 8} V{height - 28}"/>')
        words = f"{tick:g} s"
        found.append(
            f'<text class="soft" x="{x}" y="{height - 10}" text-anchor="middle">{words}</text>'
        )
    return found


def _legend(workload: str, raced: set[str]) -> list[str]:
    found = [f'<text class="head" x="16" y="30">Write downtime, {WORKLOADS[workload]}</text>']
    shown = [(number, fault) for number, fault in enumerate(FAULTS) if fault.name in raced]
    for place, (number, fault) in enumerate(shown):
        x = _LEFT + place * 150
        found.append(f'<circle class="f{number}" cx="{x}" cy="26" r="4"/>')
        found.append(f'<text x="{x + 10}" y="30">{fault.name}</text>')
    words = "filled: synchronous; hollow: asynchronous; square: PostgreSQL restarted in place"
    return [*found, f'<text class="soft" x="{_LEFT}" y="50" font-size="11">{words}</text>']


def _lane(title: str, settings: list[str], rounds: list[Round], top: int, height: int) -> list[str]:
    found = [
        f'<rect class="lane" x="12" y="{top}" width="{_WIDTH - 24}" height="{height}" rx="4"/>',
        f'<text class="head" x="20" y="{top + 18}">{escape(title)}</text>',
    ]
    for number, line in enumerate(settings, start=1):
        place = f'x="20" y="{top + 18 + 14 * number}" font-size="11"'
        found.append(f'<text class="soft" {place}>{escape(line)}</text>')
    if not rounds:
        found.append(
            f'<text class="soft" x="{_LEFT}" y="{top + height / 2 + 4}">not measured</text>'
        )
    lines = {fault.name: number for number, fault in enumerate(FAULTS)}
    for played in rounds:
        line = lines[played.fault]
        kind = "" if played.synchronous else " asynchronous"
        y = top + line * _LINE + _LINE // 2
        found.append(_dot(f"f{line}{kind}", _x(played.outage_s), y, square=not played.moved))
    return found


def _dot(kind: str, x: float, y: int, *, square: bool) -> str:
    if square:
        return f'<rect class="{kind}" x="{x - 4:.1f}" y="{y - 4}" width="8" height="8"/>'
    return f'<circle class="{kind}" cx="{x}" cy="{y}" r="4"/>'
