"""A client that gives up on a write can rely on its next one."""

import socket

from support import HOST, encode, free_port, wait_until

ENDLESS_SCRIPT = "redis.call('GET', KEYS[1]) while true do end"


def test_a_waiting_http_write_ends_with_its_connection(server):
    http_port = free_port()
    store = server(http_port=http_port).launch()
    admin = store.connect()

    def is_running(command):
        return f" cmd={command} " in admin("CLIENT", "LIST")

    with socket.create_connection((HOST, store.port)) as script:
        admin("CONFIG", "SET", "busy-reply-threshold", 1)
        script.sendall(encode(["EVAL", ENDLESS_SCRIPT, 1, "k"]))
        wait_until("the script has its key", lambda: "BUSY" in repr(admin.exchange([["DEL", "k"]])))
        admin("CONFIG", "SET", "busy-reply-threshold", 3_600_000)
        with socket.create_connection((HOST, http_port)) as http:
            http.sendall(f"GET /set/k/old HTTP/1.1\r\nHost: {HOST}\r\n\r\n".encode())
            wait_until("the write waits", lambda: is_running("set"))
        wait_until("the write has ended", lambda: not is_running("set"))
        admin("SCRIPT", "KILL")
        assert admin("SET", "k", "new", "GET") is None
