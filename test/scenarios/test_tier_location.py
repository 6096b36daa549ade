"""The cloud tier stays where it is when the archive moves."""

import random
from pathlib import Path

from support import TIMEOUT_S, wait_until

KEYS = 600


def test_a_new_archive_location_does_not_take_the_tier_with_it(server, tmp_path):
    old, new = tmp_path / "old", tmp_path / "new"
    store = server(archive=old, cloud_tier_local_limit="16mb").launch()
    client = store.connect()
    noise = random.Random(1)
    values = [noise.randbytes(60_000) for _ in range(KEYS)]
    for key, value in enumerate(values):
        client("SET", key, value)
    wait_until("the tier has objects", lambda: client.info()["cloud_tier_remote_bytes"] != "0")
    store.stop()

    store.configure(archive=new)
    assert store.launch().process.wait(TIMEOUT_S) != 0
    advice = Path(store.log).read_text().partition("FERRICSTORE_CLOUD_TIER=")[2]
    store.configure(cloud_tier=advice.partition(",")[0])
    client = store.launch().connect()
    client.is_binary = True
    assert all(client("GET", key) == value for key, value in enumerate(values))
