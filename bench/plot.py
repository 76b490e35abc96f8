"""The plot of throughput against latency, as lines of SVG."""

import math

LEFT, RIGHT, TOP, BOTTOM = 64, 610, 48, 290
COLOURS = {"etcd": "#b3541e", "kuberaft": "#1f5fbf"}


def ticks(most):
    """Round numbers from 0 to at least `most`."""
    power = 10 ** math.floor(math.log10(most / 6))
    step = next(factor * power for factor in (1, 2, 5, 10) if factor * power >= most / 6)
    return [number * step for number in range(math.ceil(most / step) + 1)]


def text(x, y, words, anchor="middle", more=""):
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}" {more}>{words}</text>'


def throughput_against_p99(curves):
    """`curves` has for each system a point for each number of clients."""
    xs, ys = (ticks(1.05 * max(point[key] for curve in curves.values() for point in curve.values())) for key in ("per_s", "p99"))

    def place(per_s, p99):
        return round(LEFT + (RIGHT - LEFT) * per_s / xs[-1]), round(BOTTOM - (BOTTOM - TOP) * p99 / ys[-1])

    yield '<svg xmlns="http://www.w3.org/2000/svg" width="660" height="340" viewBox="0 0 660 340" font-family="sans-serif" font-size="12" fill="#222">'
    yield '<rect width="660" height="340" fill="#fff"/>'
    yield text(LEFT, 24, "Durable writes on three nodes, by number of clients", "start", 'font-size="15"')
    yield text((LEFT + RIGHT) / 2, 330, "writes per second (more is better)")
    yield text(-(TOP + BOTTOM) / 2, 20, "p99 latency in ms (less is better)", more='transform="rotate(-90)"')
    for tick in xs:
        yield text(place(tick, 0)[0], BOTTOM + 18, f"{tick:,}")
    for tick in ys:
        y = place(0, tick)[1]
        yield f'<path d="M{LEFT} {y}H{RIGHT}" stroke="#ddd"/>' + text(LEFT - 8, y + 4, f"{tick:g}", "end")
    for name, curve in curves.items():
        colour, places = COLOURS[name], [place(point["per_s"], point["p99"]) for point in curve.values()]
        line = " ".join(f"{x},{y}" for x, y in places)
        yield f'<polyline points="{line}" fill="none" stroke="{colour}" stroke-width="2"/>'
        for clients, (x, y) in zip(curve, places):
            yield f'<circle cx="{x}" cy="{y}" r="4" fill="{colour}"/>' + text(x - 4, y - 7, f"{clients:,}", "end", f'fill="{colour}"')
        yield text(x + 9, y + 4, name, "start", f'fill="{colour}" font-weight="bold" font-size="14"')
    yield "</svg>"
