"""Sends what Gorse, Telegraf, Grafana's Redis data source and the Prometheus adapter send to
FerricStore and to Redis Stack 7.4, with real measurements, and compares every byte of the replies.

  scripts/check time-series-clients

The commands are written after the programs' sources. The programs themselves do not run.
"""

import pytest
from compare import Comparison
from generate import REDUCERS
from support.differential import text
from weather import measurements

DAY_MS = 86_400_000
# From March 2010 to March 2012, which has parts of all series.
SPAN = (1_267_401_600_000, 1_330_560_000_000)


@pytest.fixture
def send(stack, server):
    """Compares a pipeline's replies, and returns them as text."""
    comparison = Comparison(stack().launch(), server().launch())

    def send(commands, protocol=2):
        batches = (commands[at : at + 1000] for at in range(0, len(commands), 1000))
        return [text(reply) for it in batches for reply in comparison.send(it, protocol)]

    return send


def assert_answered(replies):
    assert [it for it in replies if it.startswith(("-", "*0"))] == []


def test_gorse_replaces_points_and_reads_the_last_of_each_period(send):
    """storage/cache/redis.go of github.com/gorse-io/gorse."""
    key = "time_series_points:positive_feedback_ratio_read>=100"
    reads = [["TS.RANGE", key, *SPAN, "AGGREGATION", "LAST", it] for it in (DAY_MS, 7 * DAY_MS)]
    # It tests this text.
    assert "TSDB: the key does not exist" in send(reads)[0]
    # It writes the newest day first, and the same days again after each training.
    for quantity in ("temp_min", "temp_max"):
        samples = measurements()["seattle", quantity][::-1]
        assert_answered(send([["TS.ADD", key, *it, "DUPLICATE_POLICY", "LAST"] for it in samples]))
        assert_answered(send(reads))


def test_telegraf_writes_a_series_for_each_field(send):
    """plugins/outputs/redistimeseries of github.com/influxdata/telegraf, with `expire`."""
    for (station, quantity), samples in measurements().items():
        # Tags are no part of the key, so the second station's times are duplicates.
        key, commands = f"weather_{quantity}", []
        for sample in samples:
            commands += [["TS.ADD", key, *sample, "LABELS", "host", "a", "station", station]]
            commands += [["expire", key, 3600]]
        assert send(commands, 3)[0].startswith(":" if station == "seattle" else "-")
    assert_answered(send([["TS.MRANGE", "-", "+", "WITHLABELS", "FILTER", "host=a"]], 3))


def write_as_prometheus(send):
    keys = []
    for (station, quantity), samples in measurements().items():
        keys += [f"weather_{quantity}{{instance={station}:9100,job=noaa}}"]
        labels = ["__name__", f"weather_{quantity}", "instance", f"{station}:9100", "job", "noaa"]
        adds = [
            ["TS.ADD", keys[-1], at, f"{float(it):.6f}", "LABELS", *labels] for at, it in samples
        ]
        assert_answered(send(adds))
    return keys


def test_the_prometheus_adapter_writes_and_reads_by_labels(send):
    """client.go of github.com/RedisTimeSeries/prometheus-redistimeseries-adapter."""
    write_as_prometheus(send)
    # Prometheus sends a batch again after a timeout.
    assert (
        send([["TS.ADD", "up{job=noaa}", 1, "1.000000", "LABELS", "job", "noaa"]] * 2)[1][0] == "-"
    )
    selectors = [
        ["__name__=weather_temp"],
        ["__name__=weather_temp", "instance!=seattle:9100"],
        ["job=noaa", "instance!=", "zone="],
    ]
    assert_answered(send([["TS.MRANGE", *SPAN, "WITHLABELS", "FILTER", *it] for it in selectors]))


def test_grafana_draws_ranges_groups_and_gauges(send):
    """pkg/redis-time-series.go of github.com/RedisGrafana/grafana-redis-datasource."""
    keys = write_as_prometheus(send)
    labelled = ["WITHLABELS", "FILTER", "job=noaa"]
    commands = [["ts.queryindex", "job=noaa"], ["ts.mget", *labelled]]
    for key in keys:
        commands += [["ts.get", key], ["ts.info", key], ["ts.range", key, *SPAN]]
    for name in (*REDUCERS, "first", "last"):
        aggregation = ["AGGREGATION", name, 7 * DAY_MS]
        commands += [["ts.range", key, *SPAN, *aggregation] for key in keys]
        commands += [["ts.mrange", *SPAN, *aggregation, *labelled]]
    # Without an aggregation, it still sends the bucket's length.
    for options in ([0], ["AGGREGATION", "avg", DAY_MS]):
        query = ["ts.mrange", *SPAN, *options, *labelled]
        commands += [query, *([*query, "GROUPBY", "__name__", "REDUCE", it] for it in REDUCERS)]
    assert_answered(send(commands))
