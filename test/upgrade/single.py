"""Scenes with a single server or an embedded store."""

import os
import signal
from pathlib import Path

from releases import Release
from servers import Node, Upgrade, disk_format
from support import Refused, run
from workload import Load, Sample, expect, verify_bulk, write_bulk

LIBRARY = "#!lua name=kept\nredis.register_function('answer', function() return 42 end)"


def save_catalog(server: Node) -> None:
    client = server.connect()
    client("FUNCTION", "LOAD", LIBRARY)
    client("ACL", "SETUSER", "shop", "on", ">secret", "+@all", "~*")
    client("ACL", "SAVE")
    client("CONFIG", "SET", "slowlog-max-len", 77)
    client("CONFIG", "REWRITE")


def verify_catalog(server: Node) -> None:
    expected = {
        ("FCALL", "answer", 0): 42,
        ("CONFIG", "GET", "slowlog-max-len"): ["slowlog-max-len", "77"],
        ("AUTH", "shop", "secret"): "OK",
    }
    expect(server, expected)


def format_refusal(upgrade: Upgrade) -> str:
    return f"format version {upgrade.new.disk_format}"


def server(upgrade: Upgrade) -> None:
    """Upgrades after a crash and after a stop. The old release then serves the store or refuses."""
    old, new = upgrade.old, upgrade.new
    for how in (signal.SIGKILL, signal.SIGTERM):
        node = upgrade.server(how.name)
        load = Load(upgrade, [node])
        for release in [old, new] if upgrade.raises_format else [old, new, old]:
            node.launch_as(release).connect()
            assert disk_format(node.directory) == release.disk_format
            if load.sample.rounds == 0:
                save_catalog(node)
            load.check(release.name)
            node.connect()("FERRICSTORE.MERGE", "NOW")
            load.check(f"after a compaction, until {how.name}")
            verify_catalog(node)
            node.stop(how)
        if upgrade.raises_format:
            node.expect_refusal(old, format_refusal(upgrade))
        node.launch_as(new).connect()
        load.check(new.name)
        load.stop()
        node.stop()
        node.run("check", node.directory)


def new_store(upgrade: Upgrade) -> None:
    """A store that this release has created is rolled back while its only segment is short."""
    for how in (signal.SIGKILL, signal.SIGTERM):
        node = upgrade.server(how.name, max_memory="1gb")
        node.launch_as(upgrade.new).connect()("SET", "first", 1)
        node.stop(how)
        size = sum(file.stat().st_size for file in node.directory.rglob("*"))
        assert size < 8 << 20, f"the new store has {size} bytes, so no segment is short"
        sample = Sample()
        # The old release first writes within the short file, and then beyond its end.
        for release, bulk in [(upgrade.old, 0), (upgrade.old, 400), (upgrade.new, 0)]:
            node.launch_as(release).connect()
            write_bulk(node, range(bulk))
            sample = sample.extend(node)
            expect(node, {("GET", "first"): "1"})
            node.stop(how)
        node.launch_as(upgrade.old).connect()
        sample.verify(node)
        verify_bulk(node, range(400))
        node.stop()
        for release in (upgrade.old, upgrade.new):
            node.run("check", node.directory, release=release)


def embedded(upgrade: Upgrade) -> None:
    """An application's store is opened by each release in turn, without a server."""
    directory = upgrade.directory / "store"
    script = Path(__file__).with_name("embedded.exs").read_text()
    order = [upgrade.old, upgrade.new, upgrade.new if upgrade.raises_format else upgrade.old]
    for number, release in enumerate(order):
        variables = {"STORE": str(directory), "ROUND": str(number)}
        variables["RELEASE_TMP"] = str(upgrade.directory / "tmp")
        run(release.program, "eval", script, env={**os.environ, **variables})
        assert disk_format(directory) == release.disk_format


def back_up(node: Node, path: Path) -> Path:
    node.connect()("FERRICSTORE.BACKUP", path)
    return path


def backup(upgrade: Upgrade) -> None:
    """Each release restores the old one's backup, and only one of the same format the new one's."""
    node = upgrade.server("server")
    save_catalog(node.launch_as(upgrade.old))
    before = Sample().extend(node)
    old_backup = back_up(node, upgrade.directory / "before")
    node.stop()
    after = before.extend(node.launch_as(upgrade.new))
    new_backup = back_up(node, upgrade.directory / "after")
    node.stop()
    node.run("check", old_backup)

    def restore(path: Path, release: Release, sample: Sample) -> None:
        node.replace_data(path)
        node.launch_as(release).connect()
        sample.extend(node)
        verify_catalog(node)
        node.stop()

    restore(old_backup, upgrade.new, before)
    restore(old_backup, upgrade.old, before)
    if upgrade.raises_format:
        node.replace_data(new_backup)
        node.expect_refusal(upgrade.old, format_refusal(upgrade))
    else:
        restore(new_backup, upgrade.old, after)


def search(upgrade: Upgrade) -> None:
    """The manual's table of what release 0.2.0 does with the search features of later ones."""
    node = upgrade.server("server")
    client = node.launch_as(upgrade.old).connect()
    client("FT.CREATE", "books", "PREFIX", 1, "book:", "SCHEMA", "title", "TEXT")
    client("HSET", "book:1", "title", "Dune", "year", 1965, "place", "POINT (1 1)")
    node.stop()
    found = [1, "book:1"]
    on_both = {
        ("FT.SEARCH", "books", "dune", "NOCONTENT"): found,
        ("FT.SEARCH", "books", "@year:[1965 1965]", "NOCONTENT"): found,
    }
    on_new = {
        ("FT.SEARCH", "shapes", "*", "NOCONTENT"): found,
        ("FT.SEARCH", "library", "dune", "NOCONTENT"): found,
        ("FT.DICTDUMP", "words"): ["dune"],
        ("FT.SUGGET", "titles", "du"): ["Dune"],
    }

    client = node.launch_as(upgrade.new).connect()
    client("FT.ALTER", "books", "SCHEMA", "ADD", "year", "NUMERIC")
    client("FT.CREATE", "shapes", "PREFIX", 1, "book:", "SCHEMA", "place", "GEOSHAPE", "FLAT")
    client("FT.ALIASADD", "library", "books")
    client("FT.DICTADD", "words", "dune")
    client("FT.SUGADD", "titles", "Dune", 1)
    node.stop()

    client = node.launch_as(upgrade.old).connect()
    names = {"books", "shapes", "(alias) library", "(dictionary) words"}
    expect(node, {**on_both, ("FT._LIST",): names, ("TYPE", "titles"): "zset"})
    refusals = {
        ("FT.SEARCH", "shapes", "*"): "this release cannot use the index",
        ("FT.SEARCH", "library", "dune"): "no such index",
        ("FT.SUGGET", "titles", "du"): "unknown command",
    }
    for reply, reason in zip(client.exchange(list(refusals)), refusals.values(), strict=True):
        assert isinstance(reply, Refused) and reason in str(reply), reply
    node.stop()

    node.launch_as(upgrade.new).connect()
    expect(node, on_both | on_new)
