# shellcheck shell=bash
# Sourced, after environment.sh, by the checks that run scenarios without a route off the machine.
source "$ROOT/scripts/lib/harness.sh"
source "$ROOT/scripts/lib/python.sh"

# All processes, links and mounts in these namespaces end with the check.
ISOLATE=(setpriv --pdeathsig KILL unshare --net --mount --pid --fork --kill-child --mount-proc)

# need_namespaces <step>
need_namespaces() {
  if ! "${ISOLATE[@]}" true; then
    report_skip "$1" "it cannot create namespaces"
    exit 77
  fi
}

# run_isolated <marker> [argument of pytest]...: with only loopback, and an empty /run.
run_isolated() {
  local data
  scripts/lib/setup iproute2
  build_quickly
  prepare_server
  use_pytest
  mkdir -p target/harness
  data="$(mktemp -d "$ROOT/target/harness/$1.XXXXXX")"
  # The shell stays as process 1, to reap orphans.
  "${ISOLATE[@]}" bash -ec 'mount -t tmpfs run /run; ip link set lo up; "$@"; exit' - \
    "${PYTEST[@]}" test/scenarios --tb=short --basetemp "$data" -m "$@" ||
    fail "logs and data are in $data"
  rm -rf "$data"
}
