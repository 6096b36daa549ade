"""An operator can still see a server while a script blocks it."""

import socket

from support import HOST, encode, free_port, wait_until

ENDLESS_SCRIPT = "redis.call('GET', KEYS[1]) while true do end"


def test_health_checks_metrics_and_info_answer_during_a_slow_script(server):
    store = server(health_port=free_port()).launch()
    admin = store.connect()

    def is_busy(*command):
        return "BUSY Redis" in repr(admin.exchange([command]))

    with socket.create_connection((HOST, store.port)) as script:
        admin("CONFIG", "SET", "busy-reply-threshold", 1)
        script.sendall(encode(["EVAL", ENDLESS_SCRIPT, 1, "k"]))
        wait_until("the script has its key", lambda: is_busy("DEL", "k"))
        for path in ("health/live", "health/ready", "metrics"):
            assert store.http_get(f"/{path}") is not None
        assert is_busy("INFO")
        assert is_busy("MEMORY", "STATS")
        assert "redis_version" in admin.info("server")
        # This fails if any of them has waited for the script's time limit.
        assert admin("SCRIPT", "KILL") == "OK"
