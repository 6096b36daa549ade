"""Sends random TS.* commands to FerricStore and to Redis Stack 7.4, and compares every byte of the
replies, also across kills and compaction, with tiny pages, and with a tiny budget.

  scripts/check time-series-differential [--rounds N] [--first-round N] [--seed N]

A round has 1,000 steps on new keys. test/time_series/generate.py lists what the commands avoid.
"""

from collections import Counter

import pytest
from compare import Comparison
from support.differential import SETTINGS, check_mistakes, push_out_of_memory
from support.machine import positive

STEPS_PER_PART = 100
PARTS = 10
SETUP = """
SET text 1
TS.CREATE s RETENTION 100 LABELS a 1
TS.CREATE d
TS.CREATE e
TS.CREATERULE s d AGGREGATION avg 10
TS.ADD s 1000 1
"""
# A command's beginning, and its alternative endings. Stack tolerates a few of them.
MISTAKES = """
TS.CREATE: s | text | n RETENTION -1 | n RETENTION x | n CHUNK_SIZE 40 | n CHUNK_SIZE 49
TS.CREATE n: CHUNK_SIZE x | CHUNK_SIZE 2097152 | ENCODING x | DUPLICATE_POLICY x
TS.CREATE n: IGNORE -1 1 | IGNORE 1 -1 | IGNORE x 1 | IGNORE 1 x
TS.CREATE n LABELS: a '' | '' a | a b,c | a '(b)'
TS.ALTER: n RETENTION 1 | text RETENTION 1 | s RETENTION x | s CHUNK_SIZE 1 | s DUPLICATE_POLICY x
TS.ADD: s 1 | text 1 1 | s x 1 | s -1 1 | s 1.5 1 | s 1001 x | s 1001 '' | s 1001 inf | s 1001 1e999
TS.ADD s: 1000 2 | 1 2 | 1000 2 ON_DUPLICATE x | 9223372036854775808 1 | 1001 ' 1'
TS.MADD: s 1 | s 1 1 s | n 1 1 | text 1 1 | s x 1 | s 1001 x | s 1 1 | s 1000 1 | s -1 1
TS.INCRBY: s | s x | text 1 TIMESTAMP 1 | s 1 TIMESTAMP x | s 1 TIMESTAMP 999
TS.DECRBY: s | s x | s 1 TIMESTAMP 999
TS.DEL: s 1 | n 1 2 | text 1 2 | s x 2 | s 1 x | s -1 2 | s 1 2
TS.CREATERULE: s d | s s AGGREGATION avg 1 | s d AGGREGATION avg 1 | d e AGGREGATION avg 1
TS.CREATERULE: e s AGGREGATION avg 1 | n e AGGREGATION avg 1 | s n AGGREGATION avg 1
TS.CREATERULE: text e AGGREGATION avg 1 | s text AGGREGATION avg 1 | s e x avg 1
TS.CREATERULE s e AGGREGATION: x 1 | avg 0 | avg -1 | avg x | avg 1 x | avg 1 -1
TS.DELETERULE: s | s e | n d | s n | text d
TS.GET: n | text | s x | s LATEST x
TS.INFO: n | text | s DEBUG x
TS.RANGE: s - | n - + | text - + | s x + | s - x | s -1 + | s + - | s 1 -1
TS.REVRANGE: s - | n - + | text - + | s x +
TS.RANGE s - +: COUNT x | COUNT 0 | COUNT -1 | FILTER_BY_VALUE x 1 | FILTER_BY_VALUE 1 x
TS.RANGE s - +: FILTER_BY_TS x | ALIGN 1 | AGGREGATION x 1 | AGGREGATION avg 0 | AGGREGATION avg x
TS.RANGE s - + AGGREGATION avg 10: ALIGN x | ALIGN start | ALIGN end | BUCKETTIMESTAMP x
TS.QUERYINDEX: a | a!=1 | a= | a!= | 'a=(1'
TS.MGET: a=1 b=2 | FILTER a | FILTER a!=1 | WITHLABELS SELECTED_LABELS a FILTER a=1
TS.MRANGE: - + a=1 | x + FILTER a=1 | - + FILTER a | - + FILTER a!=1 | - + COUNT x FILTER a=1
TS.MRANGE - +: SELECTED_LABELS FILTER a=1 | WITHLABELS SELECTED_LABELS a FILTER a=1
TS.MRANGE - + FILTER a=1 GROUPBY a: REDUCE x | REDUCE twa | REDUCE first | x sum
"""


def pytest_addoption(parser):
    parser.addoption("--rounds", type=positive, default=10)
    parser.addoption("--first-round", type=int, default=0)


@pytest.mark.parametrize("protocol", [2, 3])
def test_mistakes_get_the_same_errors(stack, server, protocol):
    comparison = Comparison(stack().launch(), server().launch())
    comparison.send([line.split() for line in SETUP.strip().splitlines()])
    check_mistakes(MISTAKES, lambda command: comparison.send([command, ["DEL", "n"]], protocol))


@pytest.mark.parametrize("settings", SETTINGS)
def test_random_commands_get_the_same_replies(stack, server, options, settings):
    reference, ours = stack().launch(), server(**SETTINGS[settings]).launch()
    spare = stack().launch()
    spare.connect()
    counts = Counter()
    for number in range(options.first_round, options.first_round + options.rounds):
        print(number, end=" ")
        comparison = Comparison(reference, ours, f"{settings}/{number}")
        comparison.send([["FLUSHALL"]])
        faults = comparison.generator.random.sample(range(2, PARTS), 3)
        for part in range(PARTS):
            comparison.run(STEPS_PER_PART)
            comparison.exchange_dumps(spare)
            if part == faults[0] and "max_memory" in SETTINGS[settings]:
                push_out_of_memory(ours.client())
            if part == faults[1]:
                ours.client()("FERRICSTORE.ERASE", "NOW")
                counts["pages"] += int(ours.client().info()["pages_written"])
            if part == faults[2]:
                ours.kill()
                comparison.use(ours.launch())
        comparison.check_contents()
        counts += comparison.counts
    print(dict(counts))
    assert counts["answered"] > 3 * counts["refused"], "too few commands had a result"
    assert counts["pages"] or not SETTINGS[settings], "no series had pages"
