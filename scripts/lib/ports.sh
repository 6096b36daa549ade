# Sourced by tests that start servers.

PYTHON_SUPPORT="$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)/test/support/__init__.py"

# free_port: prints a TCP port that no concurrent check is given.
free_port() { python3 "$PYTHON_SUPPORT"; }

# free_port_with <offset>...: the same, and also reserves the ports at these offsets from it.
free_port_with() { python3 "$PYTHON_SUPPORT" "$@"; }

# exchange <port> <seconds>: sends standard input, and prints what comes back until the server closes
# the connection. In one write, because `grep -q` may close the pipe after the first.
exchange() {
  timeout "$2" bash -c 'exec 3<>"/dev/tcp/127.0.0.1/$0" && cat >&3 &&
    exec dd bs=1M iflag=fullblock status=none <&3' "$1"
}

# http_get <port> <path> <seconds>: prints the whole response.
http_get() { exchange "$1" "$3" < <(printf 'GET %s HTTP/1.0\r\n\r\n' "$2") 2>/dev/null; }

is_listening() { (: <"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }
