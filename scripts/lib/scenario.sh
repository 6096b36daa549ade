# shellcheck shell=bash
# Source it after environment.sh.
source "$ROOT/scripts/lib/python.sh"

# run_scenario NAME [option]...: runs a program of test/migration that needs a release and BullMQ.
# With OWN_NETWORK, it runs in a new network namespace.
run_scenario() {
  local scratch
  build_quickly
  [ -n "${HARNESS_SERVER:-}" ] || build_release
  INSTALL_ONLY=1 bench/servers/workloads/node/run -
  mkdir -p target/harness
  scratch="$(mktemp -d "$ROOT/target/harness/$1.XXXXXX")"
  ${OWN_NETWORK:+unshare --net} python3 -B "test/migration/$1.py" \
    --server "${HARNESS_SERVER:-$RELEASE/bin/ferricstore}" \
    --directory "$scratch" "${@:2}" || fail "logs are in $scratch"
  rm -rf "$scratch"
}
