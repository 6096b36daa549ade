"""Measures the recall of VSIM's graph against exact queries of Redis 8.8, with and without filters:
after additions, replacements and removals, after a kill, and after a failover.

  scripts/check vector-sets-recall [WORD]... [--elements N] [--seed N]
"""

import pytest
from compare import Comparison
from generate import Cloud, Format
from support import launch_all
from support.machine import positive
from support.operations import leader_of

FORMATS = {
    "q8": Format("Q8", 32),
    "noquant": Format("NOQUANT", 32),
    "bin": Format("BIN", 128),
    "reduce": Format("Q8", 96, reduced=32),
}
# Of a hundred, the groups that a filter admits.
FILTERS = [100, 50, 10, 1]


def pytest_addoption(parser):
    parser.addoption("--elements", type=positive, default=5000)


@pytest.fixture
def fill(redis8, options, request):
    def fill(server, form):
        comparison = Comparison(redis8().launch(), server, request.node.name)
        cloud = Cloud(comparison.generator, "cloud", form)
        comparison.send(cloud.put(range(options.elements)))
        return comparison, cloud

    return fill


def check_recall(comparison, cloud):
    for groups in FILTERS:
        comparison.check_recall(cloud, groups)
    name = comparison.generator.pick(*comparison.generator.names(cloud.key))
    comparison.send([["VLINKS", cloud.key, name, "WITHSCORES"]])
    # A node may exceed its 2 × M links somewhat before they are pruned.
    assert 0 < len(comparison.client("VLINKS", cloud.key, name)[-1]) <= 3 * cloud.form.links


@pytest.mark.parametrize("form", FORMATS)
def test_recall_holds_after_replacements_and_removals(fill, server, options, form):
    comparison, cloud = fill(server().launch(), FORMATS[form])
    check_recall(comparison, cloud)
    cloud.move_centers()
    comparison.send(cloud.put(range(options.elements)))
    check_recall(comparison, cloud)
    # Two of three go, from every group.
    for first in (0, 1):
        comparison.send(cloud.remove(range(first, options.elements, 3)))
    check_recall(comparison, cloud)


@pytest.mark.parametrize("page_size", [0, 1024])
def test_recall_holds_after_kills_and_compaction(fill, server, options, page_size):
    node = server(page_size=page_size).launch()
    comparison, cloud = fill(node, FORMATS["q8"])
    for first, compacts in enumerate((False, True, False)):
        if compacts:
            node.client()("FERRICSTORE.ERASE", "NOW")
        # These changes are replayed from the log.
        comparison.send(cloud.put(range(first, options.elements, 7)))
        comparison.send(cloud.remove(range(first, options.elements, 11)))
        node.kill()
        comparison.use(node.launch())
        check_recall(comparison, cloud)


def test_recall_holds_after_a_failover(fill, cluster, options):
    nodes = launch_all(cluster(election_ms=3000))
    leader = leader_of(nodes)
    comparison, cloud = fill(leader, FORMATS["q8"])
    comparison.send(cloud.put(range(0, options.elements, 7)))
    leader.kill()
    comparison.use(leader_of([it for it in nodes if it is not leader]))
    check_recall(comparison, cloud)
    cloud.move_centers()
    comparison.send(cloud.put(range(0, options.elements, 2)))
    check_recall(comparison, cloud)


def test_a_copy_and_its_original_have_separate_graphs(fill, server, options):
    """Redis cannot copy a vector set, so it restores a dump instead."""
    comparison, cloud = fill(server().launch(), FORMATS["q8"])
    assert comparison.client("COPY", cloud.key, "copy") == 1
    reference = comparison.generator.reference
    reference("RESTORE", "copy", 0, reference("DUMP", cloud.key).encode("latin-1"))
    copy = Cloud(comparison.generator, "copy", cloud.form)
    comparison.send(copy.put(range(0, options.elements, 2)))
    comparison.send(cloud.remove(range(0, options.elements, 3)))
    check_recall(comparison, copy)
    check_recall(comparison, cloud)
