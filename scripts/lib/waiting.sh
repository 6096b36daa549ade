# Sourced, after environment.sh, by scripts that wait for servers.

# For whatever is waited for, in seconds.
PATIENCE=120

# wait_until <what> <command>...
wait_until() {
  local what="$1" end=$((SECONDS + PATIENCE))
  shift
  until "$@" >/dev/null; do
    [ "$SECONDS" -lt "$end" ] || fail "waited $PATIENCE s until $what"
    sleep 0.1
  done
}
