"""Draws the chart of acknowledged rows per second during a drill."""

from collections import Counter

from pgregent.drill.markup import Element, make
from pgregent.drill.run import Drill

_BINS_MAX = 600
_BIN_MIN_S = 0.1
_HEIGHT = 100
_NAMED_MAX = 12
"""With more faults than this, their names do not fit into the chart."""


def chart(drill: Drill) -> Element:
    """Draw rows per second, with a band from each fault until full redundancy is restored."""
    ends = [a.end - drill.moment for a in drill.history if a.outcome == "ok"]
    length = max(ends, default=1.0)
    width = max(_BIN_MIN_S, length / _BINS_MAX)
    counts = Counter(int(end / width) for end in ends if end >= 0)
    most, bins = max(counts.values(), default=1), int(length / width)
    points = " ".join(f"{n},{_HEIGHT * (1 - counts[n] / most):.1f}" for n in range(bins))
    area = make("path", {"class": "area", "d": f"M0,{_HEIGHT} L{points} L{bins - 1},{_HEIGHT}Z"})
    line = make("polyline", {"class": "line line-0", "points": points})
    box = {"viewBox": f"0 0 {max(1, bins - 1)} {_HEIGHT}", "preserveAspectRatio": "none"}
    svg = make("svg", {**box, "aria-hidden": "true"}, area, line)
    bands: list[Element] = []
    for played in drill.rounds:
        begins, lasts = (played.at - drill.began) / length, played.whole_s / length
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
