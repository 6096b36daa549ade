# shellcheck shell=bash
# Sourced by scripts/check images: what its checks share.

# Not the default, to show that the files use the variable.
export PUBLISH_ON=127.63.0.1
unset "${!FERRICSTORE_@}" REDISCLI_AUTH

redis() { timeout 20 redis-cli -h "$PUBLISH_ON" "$@"; }
serves() { [ "$(redis PING 2>&1)" = PONG ]; }
http() { curl -s --max-time 20 --oauth2-bearer "$REDISCLI_AUTH" "$@"; }

# quietly <command>...: shows its output only if it fails.
quietly() {
  "$@" >"$SCRATCH/output" 2>&1 || fail "$*: $(tail -n 20 "$SCRATCH/output")"
}

# expect <pattern> <command>...
expect() {
  local output
  output="$("${@:2}" 2>&1)" || true
  grep -qE -e "$1" <<<"$output" || fail "${*:2}: no '$1' in: $output"
}

# await_ready <container>
await_ready() { wait_until "$1 is ready" is_ready "$1"; }

is_ready() {
  [ "$(engine inspect --format '{{.State.Running}}' "$1")" = true ] || fail "$1 has exited"
  is_healthy "$1" || { sleep 1 && false; }
}

# expect_user <user id> <container>: of the server, which is process 1.
expect_user() { expect "^Uid:(\\s+$1){4}\$" engine exec "$2" cat /proc/1/status; }
