"""Sends random V* commands to FerricStore and to Redis 8.8, and compares the replies, also across
kills and compaction, with tiny pages, and with a tiny budget.

  scripts/check vector-sets-differential [--rounds N] [--first-round N] [--seed N]

A round has 1,000 steps on new keys. test/vector_sets/generate.py lists what the commands avoid, and
test/vector_sets/compare.py how replies may differ.
"""

from collections import Counter

import pytest
from compare import Comparison
from support.differential import SETTINGS, check_mistakes, push_out_of_memory
from support.machine import positive

STEPS_PER_PART = 100
PARTS = 10
SETUP = """
FLUSHALL
SET text 1
VADD s VALUES 2 1 2 a SETATTR x
VADD s VALUES 2 2 1 b
VADD f VALUES 2 1 2 a NOQUANT M 8
VADD b VALUES 2 1 2 a BIN
VADD r REDUCE 2 VALUES 3 1 2 3 a
"""
# A command's beginning, and its alternative endings. Redis tolerates some of them.
MISTAKES = """
VADD: s | s VALUES 2 | text VALUES 2 1 2 a | text VALUES 2 1 x a | s x 2 1 2 a | n ELE a a
VADD s FP32: abc a | '' a | abcd a | abcdefgh | abcdefgh a
VADD s VALUES: 0 a | -1 1 a | x 1 a | 2 1 a | 2 1 2 | 3 1 2 | 1 1 a | 3 1 2 3 a | 65537 1 a
VADD s VALUES 2 1: x a | '' a | nan a | 1e999 a | ' 1' a | 0x10 a | 2 ''
VADD s VALUES 2 1 2 a: x | NOQUANT | BIN | BIN Q8 | Q8 BIN | M 8 | M | EF | SETATTR | CAS CAS
VADD s VALUES 2 1 2 a: REDUCE 1 | SETATTR a SETATTR b | cas setattr y q8 m 16 ef 1
VADD n VALUES 2 1 2 a: M 0 | M 3 | M 4 | M 4096 | M 4097 | M x
VADD n VALUES 2 1 2 a: EF 0 | EF -1 | EF x | EF 1000000 | EF 1000001
VADD n REDUCE: 0 VALUES 2 1 2 a | -1 VALUES 2 1 2 a | x VALUES 2 1 2 a | 2 VALUES 2 1 2 a
VADD n REDUCE: 3 VALUES 2 1 2 a | 1 VALUES 2 | 1 x 2 1 2 a | 1 FP32 abcd | 1 FP32 abcd a
VADD f VALUES: 2 1 2 a NOQUANT | 2 1 2 a M 8 | 2 1 2 a | 1 1 a | 1 1 a NOQUANT | 1 1 a NOQUANT M 8
VADD: b VALUES 2 1 2 a | s REDUCE 2 VALUES 3 1 2 3 a | s REDUCE 2 VALUES 2 1 2 a
VADD r: VALUES 2 1 2 q | VALUES 3 1 2 3 q | REDUCE 1 VALUES 3 1 2 3 q | REDUCE 2 VALUES 2 1 2 q
VADD r REDUCE: 2 VALUES 4 1 2 3 4 q | 1 VALUES 4 1 2 3 4 q
VSIM: s ELE | text ELE a | n ELE a | n x y | n ELE a x | s x y | s ELE q | s ele a count 1 truth
VSIM s: FP32 abc | FP32 abcd | FP32 '' | VALUES 2 1 | VALUES 0 1 | VALUES x 1 | VALUES 2 1 x
VSIM: s VALUES 1 1 | s VALUES 2 nan 1 | r VALUES 2 1 2 | r VALUES 3 1 2 3 | r VALUES 4 1 2 3 4
VSIM s ELE a: x | COUNT | COUNT 0 | COUNT -1 | COUNT x | COUNT 1 COUNT 2 | COUNT 99999999
VSIM s ELE a: EF | EF 0 | EF x | EF 1000000 | EF 1000001
VSIM s ELE a EPSILON: | 0 | -1 | x | 2 | inf | 0.05 | 0.15
VSIM s ELE a FILTER: | '' | 1 FILTER 0 | '1 + @ 2' | '(1' | '1 1'
VSIM s ELE a FILTER-EF: | 0 | -1 | x | 1
VREM: s | s a b | n a | text a | s q
VCARD: n | text | s s
VDIM: n | text | s s | r
VEMB: s | n a | text a | s q | s a x | s a RAW x | n a x | s q RAW | s a raw
VINFO: n | text | s s
VLINKS: s | n a | text a | s q | s a x | s a WITHSCORES x | n a x
VISMEMBER: s | n a | text a | s a b
VRANDMEMBER: n | n 1 | text | s 0 | s x | n x | s 1 1 | f -3 | f 9223372036854775807
VRANGE: s - | n - + | text - + | n a b | text a b | s - + x | s - + 0 | s - + -1 | s - + 1 1
VRANGE s: a + | - b | + - | + + | - - | '' + | [ + | - [ | ( + | -a + | - +a | [b [a | (a (a | [a -
VGETATTR: s | n a | text a | s q | s b | s a a
VSETATTR: s a | n a x | text a x | s q x | s a x x
"""


def pytest_addoption(parser):
    parser.addoption("--rounds", type=positive, default=10)
    parser.addoption("--first-round", type=int, default=0)


@pytest.mark.parametrize("protocol", [2, 3])
def test_mistakes_get_the_same_errors(redis8, server, protocol):
    comparison = Comparison(redis8().launch(), server().launch())
    setup = [line.split() for line in SETUP.strip().splitlines()]
    check_mistakes(MISTAKES, lambda it: comparison.send([*setup, it, ["EXISTS", "n"]], protocol))


@pytest.mark.parametrize("settings", SETTINGS)
def test_random_commands_get_the_same_replies(redis8, server, options, settings):
    reference, spare = redis8().launch(), redis8().launch()
    ours = server(**SETTINGS[settings]).launch()
    counts = Counter()
    for number in range(options.first_round, options.first_round + options.rounds):
        print(number, end=" ")
        comparison = Comparison(reference, ours, f"{settings}/{number}")
        comparison.send([["FLUSHALL"]])
        faults = comparison.generator.random.sample(range(2, PARTS), 3)
        for part in range(PARTS):
            comparison.run(STEPS_PER_PART)
            comparison.exchange_dumps(comparison.generator.key(), spare)
            if part == faults[0] and "max_memory" in SETTINGS[settings]:
                push_out_of_memory(ours.client())
            if part == faults[1]:
                ours.client()("FERRICSTORE.ERASE", "NOW")
            if part == faults[2]:
                ours.kill()
                comparison.use(ours.launch())
        comparison.check_contents()
        counts += comparison.counts
    print(dict(counts))
    assert counts["answered"] > 3 * counts["refused"], "too few commands had a result"
    assert counts["hits"] > 3 * counts["queries"], "the queries found too little"
    assert counts["recall"] > 0.95 * counts["queries"], "queries without TRUTH missed too much"
