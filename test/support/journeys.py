"""The tests that every type of value has: it moves between FerricStores while it is written."""

import shutil

from archive.servers import wait_for_archive
from migration.scenario import verify

from support import launch_all
from support.operations import (
    SLOTS,
    SOURCE,
    await_copy,
    follow,
    leader_of,
    repeat_during,
    start_two_clusters,
)


class Journeys:
    """A subclass supplies `write(comparison, steps)`, `check_on(comparison, server)` and
    `continue_on(comparison, server)`. Its module has the fixture `compare`, which writes values on
    a server, and returns their comparison with a reference."""

    has_pages = False

    def test_a_standby_applies_each_write_once_across_a_kill(self, compare, server, release):
        source, standby = launch_all([server(**SOURCE), server(page_size=1024)])
        comparison = compare(source)
        follow(source, standby, lambda: self.write(comparison, 20))
        self.write(comparison)
        standby.kill()
        standby.launch()
        self.write(comparison)
        await_copy(source, standby)
        verify(release, source, standby)
        standby.client()("REPLICAOF", "NO", "ONE")
        self.continue_on(comparison, standby)

    def test_a_follower_answers_before_and_after_a_failover(self, compare, cluster):
        nodes = launch_all(cluster(page_size=256, election_ms=3000))
        leader = leader_of(nodes)
        others = [it for it in nodes if it is not leader]
        comparison = compare(others[0])
        leader.kill()
        successor = leader_of(others)
        self.continue_on(comparison, next(it for it in others if it is not successor))
        leader.launch().connect()
        successor.tool("cluster", "transfer-leader", leader.setting("node_name"))
        assert leader_of(nodes) is leader
        self.continue_on(comparison, leader)

    def test_two_groups_answer_like_one_server_while_slots_move(self, compare, server):
        first, second, spec = start_two_clusters(server)
        first.tool("cluster", "add-group", spec, "--yes")
        comparison = compare(first, ("{a}", "{b}"))
        assert int(first.client().info()["page_records"]) > 0 or not self.has_pages
        for group, node in ((1, second), (0, first)):
            move = ["cluster", "move", *SLOTS, "--to", group, "--yes"]
            repeat_during(lambda: self.write(comparison, 20), first.program, *move, env=first.env)
            self.continue_on(comparison, node)

    def test_a_backup_and_an_archive_are_restored(self, compare, server, tmp_path):
        original = server(page_size=256, archive=tmp_path / "archive").launch()
        comparison = compare(original)
        from_backup, from_archive = server(), server()
        original.client()("FERRICSTORE.BACKUP", from_backup.directory)
        original.tool("check", from_backup.directory)
        wait_for_archive(original.client())
        original.kill()
        shutil.rmtree(original.directory)
        original.tool("restore", tmp_path / "archive", from_archive.directory)
        self.check_on(comparison, from_archive.launch())
        self.continue_on(comparison, from_backup.launch())
