"""Runs the scenarios and accounts for every example: `scripts/check manual`."""

import contextlib

import cluster
import embedding
import getting_started
import pytest
import restores
import single_server
from machines import CHECKOUT, Network
from pages import Page

GUIDES = ("embedding", "search", "time-series", "vector-sets")
PAGES = ("getting-started/*.md", "operations/*.md", *(f"guides/{it}.md" for it in GUIDES))
UNCHECKED_PAGES = {
    "deployment": "it needs Docker, Kubernetes and systemd; see the steps images and package",
    "kubernetes": "the step kubernetes runs it",
}
SCENARIOS = (
    getting_started.quickstart,
    getting_started.first_cluster,
    getting_started.elixir,
    embedding.guide,
    embedding.time_series,
    embedding.vector_sets,
    single_server.backup,
    single_server.some_keys,
    single_server.damage,
    single_server.object_storage,
    single_server.trial_restore,
    single_server.search,
    single_server.time_series,
    single_server.vector_sets,
    single_server.security,
    single_server.troubleshooting,
    cluster.runbook,
    cluster.sharding,
    restores.restore_cluster,
    restores.restore_groups,
    cluster.version,
    cluster.rollback,
    cluster.upgrade,
)


@pytest.fixture(scope="module")
def pages() -> dict[str, Page]:
    files = [file for pattern in PAGES for file in (CHECKOUT / "docs").glob(pattern)]
    return {it.stem: Page(it.read_text()) for it in files if it.stem not in UNCHECKED_PAGES}


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_the_examples_work(pages, tmp_path, scenario):
    with contextlib.closing(Network(tmp_path)) as network:
        scenario(network, pages)


def test_no_example_is_forgotten(pages):
    examples = [(name, it) for name, page in pages.items() for it in page.examples]
    skipped = {f"{name}.md": reason for name, reason in UNCHECKED_PAGES.items()}
    skipped |= {f"{name}.md:{it.line}": it.skip_reason for name, it in examples if it.skip_reason}
    for place, reason in skipped.items():
        print(f"not run: {place}: {reason}")
    forgotten = [
        f"{name}.md:{it.line}: {it.text}" for name, page in pages.items() for it in page.forgotten()
    ]
    assert not forgotten, "\n".join(["no scenario runs these (test/manual/README.md):", *forgotten])
    print(f"{sum(it.has_run for _, it in examples)} examples have run")
