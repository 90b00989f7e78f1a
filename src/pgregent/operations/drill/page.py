"""Renders the report of a drill as a single, self-contained HTML file."""

import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from pgregent.operations import web_page
from pgregent.operations.drill.faults import FAULTS
from pgregent.operations.drill.markup import Element, document, make
from pgregent.operations.drill.report import FaultSummary, Report
from pgregent.operations.drill.run import CLIENTS, Drill
from pgregent.operations.drill.summary import (
    NOT_SYNCHRONOUS,
    count,
    headline,
    record_summary,
    row_summary,
)

_STYLES = (
    Path(web_page.__file__).with_name("static") / "style.css",
    Path(__file__).with_name("page.css"),
)
_BINS_MAX = 600
_BIN_MIN_S = 0.1
_HEIGHT = 100
_NAMED_MAX = 12
"""With more faults than this, their names do not fit into the chart."""


def page(report: Report, drill: Drill) -> str:
    wrong = bool(drill.violations)
    began = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(drill.began))
    return document(
        f"Drill of {report.scope}, {began}",
        "".join(path.read_text(encoding="utf-8") for path in _STYLES),
        make(
            "header",
            {},
            make("p", {"id": "scope"}, f"Drill of {report.scope}"),
            make("p", {"id": "link"}, make("time", {}, began)),
        ),
        make(
            "main",
            {},
            _verdict(report, "bad" if wrong else "warn" if report.trouble else "ok"),
            *_list("Lost, duplicate or unexpected rows", report.violations),
            make("h2", {}, "Write downtime"),
            _downtime_bars(report),
            make("h2", {}, "Throughput"),
            chart(drill),
            make("h2", {}, "Rounds"),
            _rounds(report),
            *_list("Client errors", [f"{n:,} × {t}" for t, n in report.errors.items()]),
        ),
    )


def _verdict(report: Report, kind: str) -> Element:
    last = report.last
    before = "" if last is None else f"previous drill {last.outage_ms:.0f} ms"
    figures = (
        ("Write downtime, median", f"{report.outage_ms.median:.0f} ms", before),
        ("95th percentile", f"{report.outage_ms.p95:.0f} ms", ""),
        ("Worst", f"{report.outage_ms.worst:.0f} ms", ""),
        ("Redundancy restored, worst", f"{report.whole_s.worst:.1f} s", ""),
    )
    faults = count(len(report.rounds), "fault")
    return make(
        "section",
        {"id": "verdict", "class": kind},
        make(
            "div",
            {"id": "verdict-text"},
            make("h1", {}, headline(report.rows, report.trouble)),
            make("p", {}, f"{row_summary(report.rows)}; {faults} in {report.seconds} s."),
            make("p", {}, f"{record_summary(report.rounds)}."),
            make("p", {}, NOT_SYNCHRONOUS) if report.rows.lost and not report.synchronous else None,
            make("p", {"class": "trouble"}, f"Ended early. {report.trouble}")
            if report.trouble
            else None,
        ),
        make(
            "dl",
            {"id": "figures"},
            *(
                make("div", {}, make("dt", {}, t), make("dd", {}, v, make("small", {}, more)))
                for t, v, more in figures
            ),
        ),
    )


def _downtime_bars(report: Report) -> Element:
    medians = [report.previous_median(found.fault) for found in report.faults]
    longest = max(1.0, report.outage_ms.worst, *(median or 0.0 for median in medians))
    bars = [_downtime_bar(*each, longest) for each in zip(report.faults, medians, strict=True)]
    about = (
        f"{CLIENTS} clients insert rows. Downtime is the longest gap between two acknowledgements."
    )
    if report.last is not None:
        about += f" A line marks the result of the previous drill, {report.last.file}."
    return make(
        "div",
        {"class": "card"},
        make("ol", {"class": "parts"}, *bars),
        make("p", {"class": "facts"}, about),
    )


def _downtime_bar(found: FaultSummary, last: float | None, longest: float) -> Element:
    def bar(name: str, side: str, ms: float) -> Element:
        return make("span", {"class": name, "style": f"{side}: {ms / longest:.2%}"})

    downtime = found.outage_ms
    several = f"; {found.rounds} rounds, worst {downtime.worst:.0f} ms" if found.rounds > 1 else ""
    before = "" if last is None else f"; previous drill {last:.0f} ms"
    return make(
        "li",
        {},
        make("span", {"class": "part"}, found.fault),
        make(
            "span",
            {"class": "track"},
            bar("bar worst", "width", downtime.worst),
            bar("bar", "width", downtime.median),
            None if last is None else bar("last", "left", last),
        ),
        make("span", {"class": "ms"}, f"{downtime.median:.0f} ms"),
        make("span", {"class": "explained"}, f"{FAULTS[found.fault].description}{several}{before}"),
    )


def _rounds(report: Report) -> Element:
    heads = (
        "Fault",
        "Member",
        "Write downtime",
        "Recorded",
        "Redundancy restored after",
        "Client errors",
    )
    rows = [
        (
            r.fault,
            ", ".join(r.members),
            f"{r.outage_ms} ms",
            str(r.recorded),
            f"{r.whole_s} s",
            str(r.errors),
        )
        for r in report.rounds
    ]
    return make(
        "div",
        {"class": "card"},
        make(
            "table",
            {},
            make("thead", {}, make("tr", {}, *(make("th", {}, head) for head in heads))),
            make("tbody", {}, *(make("tr", {}, *(make("td", {}, c) for c in r)) for r in rows)),
        ),
    )


def _list(title: str, lines: Sequence[str]) -> list[Element]:
    if not lines:
        return []
    items = (make("li", {}, line) for line in lines)
    return [make("h2", {}, title), make("ul", {"class": "card"}, *items)]


def chart(drill: Drill) -> Element:
    """Draw rows per second, with a band from each fault until full redundancy is restored."""
    ends = [a.end - drill.moment for a in drill.history if a.outcome == "ok"]
    length = max(ends, default=1.0)
    width = max(_BIN_MIN_S, length / _BINS_MAX)
    counts = Counter(int(end / width) for end in ends if end >= 0)
    most = max(counts.values(), default=1)
    bins = int(length / width)
    points = " ".join(f"{n},{_HEIGHT * (1 - counts[n] / most):.1f}" for n in range(bins))
    area = make("path", {"class": "area", "d": f"M0,{_HEIGHT} L{points} L{bins - 1},{_HEIGHT}Z"})
    line = make("polyline", {"class": "line line-0", "points": points})
    box = {"viewBox": f"0 0 {max(1, bins - 1)} {_HEIGHT}", "preserveAspectRatio": "none"}
    svg = make("svg", {**box, "aria-hidden": "true"}, area, line)
    bands: list[Element] = []
    for played in drill.rounds:
        begins = (played.at - drill.began) / length
        lasts = played.whole_s / length
        place = f"left: {begins:.2%}; width: {min(lasts, 1 - begins):.2%}"
        name = played.fault if len(drill.rounds) <= _NAMED_MAX else ""
        bands.append(make("div", {"class": "band", "style": place}, make("span", {}, name)))
    legend = f"at most {round(most / width):,} rows/s"
    return make(
        "figure",
        {"class": "over-time"},
        make("figcaption", {}, "Rows acknowledged per second", make("small", {}, legend)),
        make("div", {"class": "plot"}, *bands, svg),
        make(
            "p",
            {"class": "facts"},
            "Each band starts at a fault and ends when the cluster is fully redundant again.",
        ),
    )
