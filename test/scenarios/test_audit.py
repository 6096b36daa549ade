"""The audit log in the server's own log."""

from pathlib import Path

# Above the logger's burst limit, and below the bound of the engine's queue.
EVENTS = 900


def test_a_burst_of_events_reaches_the_log_whole(server):
    store = server(audit="log").launch()
    client = store.connect()
    client.pipeline([("CONFIG", "SET", "timeout", 1000 + number) for number in range(EVENTS)])
    client.pipeline([("FLUSHALL",)] * 5)
    store.stop()
    log = Path(store.log).read_text()
    assert log.count("audit: ran config set") == EVENTS
    assert log.count("audit: ran flushall") == 5


def test_a_long_event_keeps_its_user_and_outcome(server):
    store = server(audit="log").launch()
    store.connect()("ACL", "SETUSER", "big", *(f"~pattern:{number}" for number in range(1000)))
    store.stop()
    (line,) = (it for it in Path(store.log).read_text().splitlines() if "ran acl setuser" in it)
    assert 'user="default"' in line and line.endswith("outcome=ok")
