"""Checks time series against a model and against properties, where Redis Stack 7.4 is no reference:
the additions of Redis 8, and all that test/time_series/generate.py avoids.

  scripts/check time-series-model [--seed N]
"""

import math
import random
import statistics
from itertools import groupby

import pytest
from support import Refused, seed

NAN = math.nan
END = 20_000
QUERIES = 150
# Of the numbers in a bucket, if it has any.
FUNCTIONS = {
    "avg": statistics.fmean,
    "sum": sum,
    "min": min,
    "max": max,
    "range": lambda it: max(it) - min(it),
    "count": len,
    "first": lambda it: it[0],
    "last": lambda it: it[-1],
    "var.p": statistics.pvariance,
    "std.p": statistics.pstdev,
    "var.s": lambda it: statistics.variance(it) if it[1:] else 0,
    "std.s": lambda it: statistics.stdev(it) if it[1:] else 0,
}
AGGREGATORS = [*FUNCTIONS, "countNaN", "countAll"]


@pytest.fixture(params=[0, 64], ids=["defaults", "tiny_pages"])
def client(request, server):
    return server(page_size=request.param, durability="async").launch().connect()


@pytest.fixture
def draw(request):
    return random.Random(f"{seed()}/{request.node.name}")


def store(client, key, samples, *options):
    client.pipeline([("DEL", key), ("TS.CREATE", key, *options)])
    client.pipeline([("TS.ADD", key, *sample) for sample in samples])
    return sorted(samples)


def random_samples(draw, count=1500):
    """Some are NaN, also for a long time, and some are late."""
    times = sorted(draw.sample(range(100, END), count), key=lambda it: it + draw.randrange(40))
    return [
        (it, NAN if it // 1000 == 7 or draw.random() < 0.2 else draw.randrange(-400, 400) / 4)
        for it in times
    ]


def random_span(draw):
    begin = draw.randrange(END)
    return begin, begin + draw.randrange(draw.choice([30, 1000, END]))


def aggregate(name, values, carried=NAN):
    numbers = [it for it in values if not math.isnan(it)]
    if name in ("countNaN", "countAll"):
        return len(values) - len(numbers) * (name == "countNaN")
    if numbers:
        return FUNCTIONS[name](numbers)
    return {"sum": 0, "count": 0, "last": carried}.get(name, NAN)


def buckets(samples, duration, alignment=0):
    groups = groupby(samples, lambda it: it[0] - (it[0] - alignment) % duration)
    return {start: [value for _, value in group] for start, group in groups}


def flat(rows):
    return [
        it for row in rows for it in (flat(row) if isinstance(row, list | tuple) else [float(row)])
    ]


def assert_close(found, expected, context):
    assert len(found) == len(expected), context
    assert flat(found) == pytest.approx(flat(expected), abs=1e-5, nan_ok=True), context


def test_several_aggregators_with_nan_equal_the_model_in_both_directions(client, draw):
    samples = store(client, "s", random_samples(draw))
    assert_close(client("TS.RANGE", "s", "-", "+"), samples, "all samples")
    for _ in range(QUERIES):
        begin, end = random_span(draw)
        duration = draw.choice([7, 50, 3000])
        alignment = draw.randrange(100) if duration < 100 else 0
        names = [*draw.sample(AGGREGATORS[:-1], 3), "countAll"]
        options = ["ALIGN", alignment, "AGGREGATION", ",".join(names), duration]
        filled = buckets([it for it in samples if begin <= it[0] <= end], duration, alignment)
        starts = list(filled)
        if filled and ("last" in names or draw.random() < 0.5):
            options += ["EMPTY"]
            starts = range(starts[0], starts[-1] + 1, duration)
        carried = aggregate("last", [value for time, value in samples if time < begin])
        rows = []
        for start in starts:
            rows += [[start, *(aggregate(it, filled.get(start, []), carried) for it in names)]]
            carried = aggregate("last", filled.get(start, []), carried)
        query = ["s", begin, end, *options]
        assert_close(client("TS.RANGE", *query), rows, query)
        assert_close(client("TS.REVRANGE", *query), rows[::-1], ["reversed", *query])


def test_twa_ignores_nan_and_filtered_samples_in_both_directions(client, draw):
    samples = store(client, "s", random_samples(draw))
    store(client, "numbers", [it for it in samples if not math.isnan(it[1])])
    store(client, "positive", [it for it in samples if it[1] >= 1])
    for _ in range(QUERIES):
        span = random_span(draw)
        options = ["AGGREGATION", "twa", draw.choice([7, 50, 3000])]
        options += draw.choice([[], ["EMPTY"]]) if 1000 < span[0] < span[1] < END - 1000 else []
        for equal, limits in (("numbers", []), ("positive", ["FILTER_BY_VALUE", 1, 100])):
            rows, query = client("TS.RANGE", equal, *span, *options), [*span, *limits, *options]
            assert_close(client("TS.RANGE", "s", *query), rows, query)
            assert_close(client("TS.REVRANGE", "s", *query), rows[::-1], ["reversed", *query])


def test_twa_interpolates_a_range_without_samples(client):
    store(client, "s", [(0, 0), (100, 100)])
    rows = client("TS.RANGE", "s", 20, 40, "AGGREGATION", "twa", 10, "EMPTY")
    assert rows[:2] == [[20, "25"], [30, "35"]]


@pytest.mark.parametrize("command", ["RANGE", "REVRANGE"])
def test_nrange_joins_the_ranges_of_its_keys(client, draw, command):
    for key, count in (("a", 1500), ("b", 1500), ("c", 30), ("d", 0)):
        store(client, key, random_samples(draw, count))
    for _ in range(QUERIES):
        keys, span = draw.choices("abcd", k=draw.randint(1, 4)), random_span(draw)
        limits = draw.choice([[], ["FILTER_BY_VALUE", -50, 50]])
        names = [",".join(draw.sample(AGGREGATORS, draw.randint(1, 2))) for _ in keys]
        duration = draw.choice([None, 50, 3000])
        tables = []
        for key, name in zip(keys, names):
            aggregation = ["AGGREGATION", name, duration] if duration else []
            rows = client(f"TS.{command}", key, *span, *limits, *aggregation)
            missing = [NAN] * (1 + name.count(",") if duration else 1)
            tables.append(({time: values for time, *values in rows}, missing))
        times = sorted({time for table, _ in tables for time in table}, reverse="REV" in command)
        rows = [[time, [table.get(time, missing) for table, missing in tables]] for time in times]
        count = draw.choice([1, 20, END])
        query = [len(keys), *keys, *span, *limits, "COUNT", count]
        query += ["AGGREGATION", *names, duration] if duration else []
        assert_close(client(f"TS.N{command}", *query), rows[:count], query)


@pytest.mark.parametrize("name", ["avg", "max", "first", "count", "var.p", "countAll", "twa"])
def test_a_destination_always_equals_the_aggregation_of_its_source(client, draw, name):
    """Also if the first sample is late, and after the newest ones have been deleted."""
    store(client, "s", [(50, 1)], "DUPLICATE_POLICY", "LAST")
    store(client, "d", [])
    client("TS.CREATERULE", "s", "d", "AGGREGATION", name, 100)
    client("TS.ADD", "s", 40, 2)
    samples = {50: 1, 40: 2}
    for _ in range(QUERIES):
        newest = max(samples, default=0)
        time = max(0, newest + draw.randrange(-150, 250))
        # A change does not correct the neighboring buckets of twa.
        if name == "twa":
            time = newest + draw.randrange(1, 250)
        if name != "twa" and draw.random() < 0.2:
            end = time + draw.choice([0, 60, END])
            kept = {at: it for at, it in samples.items() if not time <= at <= end}
            assert client("TS.DEL", "s", time, end) == len(samples) - len(kept)
            samples = kept
        else:
            samples[time] = NAN if draw.random() < 0.1 and name != "twa" else draw.randrange(99)
            client("TS.ADD", "s", time, samples[time])
        assert_close(client("TS.RANGE", "s", "-", "+"), sorted(samples.items()), "the source")
        rows = client("TS.RANGE", "s", "-", "+", "AGGREGATION", name, 100)
        closed = [it for it in rows if it[0] + 100 <= max(samples)]
        assert_close(client("TS.RANGE", "d", "-", "+"), closed, "the closed buckets")
        assert_close(client("TS.RANGE", "d", "-", "+", "LATEST"), rows, "all buckets")


def test_a_late_sample_corrects_its_bucket_of_twa(client, draw):
    store(client, "s", [], "DUPLICATE_POLICY", "LAST")
    store(client, "d", [])
    client("TS.CREATERULE", "s", "d", "AGGREGATION", "twa", 100)
    for newest in range(200, 5000, 40):
        late = newest - draw.randrange(1, 200)
        client("TS.MADD", "s", newest, draw.randrange(99), "s", late, draw.randrange(99))
        rows = client("TS.RANGE", "s", "-", "+", "AGGREGATION", "twa", 100)
        start = late - late % 100
        found = client("TS.RANGE", "d", start, start, "LATEST")
        assert_close(found, [it for it in rows if it[0] == start], late)


def test_a_destination_that_is_written_by_hand_stays_in_order(client):
    store(client, "s", [])
    store(client, "d", [(1000, 7)])
    client("TS.CREATERULE", "s", "d", "AGGREGATION", "sum", 10)
    client("TS.MADD", "s", 1, 1, "s", 11, 2, "s", 21, 3)
    assert client("TS.RANGE", "d", "-", "+") == [[0, "1"], [10, "2"], [1000, "7"]]


@pytest.mark.parametrize("change", [("TS.ALTER", "s", "RETENTION", 0), ("TS.DEL", "s", 2999, 2999)])
def test_expired_samples_never_return(client, change):
    store(client, "s", [(time, time % 7) for time in range(3000)], "RETENTION", 1000)
    client(*change)
    assert client("TS.RANGE", "s", "-", "+", "COUNT", 1) == [[1999, "4"]]
    assert client("TS.DEL", "s", 0, 2000) == 2


@pytest.mark.parametrize("policy", ["MIN", "MAX", "SUM"])
def test_a_policy_does_not_combine_nan_with_a_number(client, policy):
    samples = store(client, "s", [(1, NAN), (2, 5)], "DUPLICATE_POLICY", policy)
    replies = client.exchange([("TS.ADD", "s", 1, 5), ("TS.ADD", "s", 2, NAN)])
    assert list(map(type, replies)) == [Refused, Refused]
    assert client("TS.ADD", "s", 1, NAN) == 1
    assert_close(client("TS.RANGE", "s", "-", "+"), samples, "it is unchanged")


def test_groups_count_nan_and_otherwise_ignore_it(client, draw):
    samples = [
        it for key in "abc" for it in store(client, key, random_samples(draw), "LABELS", "g", 1)
    ]
    by_time = buckets(sorted(samples), 1)
    for name in set(AGGREGATORS) - {"first", "last"}:
        [(_, _, rows)] = client(
            "TS.MRANGE", "-", "+", "FILTER", "g=1", "GROUPBY", "g", "REDUCE", name
        )
        counts_nan = name in ("countNaN", "countAll")
        expected = [
            [time, aggregate(name, it) if counts_nan or aggregate("count", it) else NAN]
            for time, it in by_time.items()
        ]
        assert_close(rows, expected, name)


@pytest.mark.parametrize("command", ["TS.MRANGE", "TS.MREVRANGE"])
def test_excludeempty_leaves_out_series_without_samples_in_the_range(client, command):
    for key, samples in {
        "late": [(900, 1)],
        "nan": [(5, NAN)],
        "none": [],
        "one": [(5, 1)],
    }.items():
        store(client, key, samples, "LABELS", "g", 1)
    everything = client(command, 0, 500, "FILTER", "g=1")
    assert [it[0] for it in everything] == ["late", "nan", "none", "one"]
    assert client(command, 0, 500, "EXCLUDEEMPTY", "FILTER", "g=1") == everything[1::2]
    assert client(command, 0, 500, "FILTER", "g=1", "EXCLUDEEMPTY") == everything[1::2]
    with pytest.raises(Refused):
        client(command, 0, 500, "EXCLUDEEMPTY", "FILTER", "g=1", "GROUPBY", "g", "REDUCE", "sum")


def test_querylabels_follows_changes_of_labels(client, draw):
    series = {}
    for _ in range(QUERIES):
        key = draw.randrange(6)
        labels = {name: draw.choice("xyz") for name in draw.sample("abcde", draw.randrange(3))}
        if draw.random() < 0.2:
            client("DEL", key)
            series.pop(key, None)
        elif key in series and draw.random() < 0.3:
            client("RENAME", key, other := draw.randrange(6))
            series[other] = series.pop(key)
        else:
            words = [word for label in labels.items() for word in label]
            client("TS.ALTER" if key in series else "TS.CREATE", key, "LABELS", *words)
            series[key] = labels
        matching = [it for it in series.values() if it.get("a") in ("x", "y")]
        for options, chosen in (([], series.values()), (["FILTER", "a=(x,y)"], matching)):
            names = client("TS.QUERYLABELS", "LABELS", *options)
            assert sorted(names) == sorted({name for it in chosen for name in it})
            values = client("TS.QUERYLABELS", "VALUES", "b", *options)
            assert sorted(values) == sorted({it["b"] for it in chosen if "b" in it})


def test_labels_may_be_named_like_options_and_have_equals_signs(client):
    client("TS.CREATE", "s", "LABELS", "encoding", "utf8", "url", "/?a=1")
    assert client("TS.QUERYINDEX", "encoding=utf8", "url=/?a=1") == ["s"]


def test_label_queries_see_only_the_selected_database(client):
    for database in (0, 1):
        client.pipeline([("SELECT", database), ("TS.CREATE", f"s{database}", "LABELS", "g", 1)])
    assert client("TS.QUERYINDEX", "g=1") == ["s1"]
    client("SWAPDB", 0, 1)
    assert client("TS.QUERYINDEX", "g=1") == ["s0"]


def test_a_series_is_restored_under_another_name(client, draw):
    samples = store(client, "s", random_samples(draw), "LABELS", "g", 1)
    client("RESTORE", "copy", 0, client("DUMP", "s").encode("latin-1"))
    assert_close(client("TS.RANGE", "copy", "-", "+"), samples, "the copy")
    assert client("TS.QUERYINDEX", "g=1") == ["copy", "s"]


def test_a_refused_sample_has_no_event(server):
    node = server().launch()
    client, listener = node.connect(), node.client()
    client.pipeline([("TS.ADD", "s", 1, 1), ("CONFIG", "SET", "notify-keyspace-events", "KAd")])
    listener("SUBSCRIBE", "__keyspace@0__:s")
    client.exchange([("TS.ADD", "s", 1, 2), ("TS.ADD", "s", 2, 2), ("DEL", "s")])
    assert [listener.read()[2] for _ in range(2)] == ["ts.add", "del"]
