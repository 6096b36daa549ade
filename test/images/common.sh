# shellcheck shell=bash
# Sourced by scripts/check images: what its checks share. Every container, pod, volume and network
# has a name that begins with PROJECT, so that the clean-up touches nothing else.

PROJECT="ferrictry$$x"
SCRATCH=""
API_SERVICE=""
# The usual ports on a loopback address of their own, so that a local server is not in the way.
export PUBLISH_ON="127.63.$(($$ % 250 + 1)).1"
unset "${!FERRICSTORE_@}" REDISCLI_AUTH

# build_image <tag> <checkout> [release]: a release replaces the Dockerfile's stage `build`.
build_image() {
  local options=() stage="$SCRATCH/stage"
  if [ -n "${3:-}" ]; then
    stage_release "$stage" "$3"
    options=(--quiet --layers --build-context "build=$stage")
  fi
  # Only Docker's format has a health check.
  podman build --format docker --network host --tag "$1" "${options[@]}" "$2"
  rm -rf "$stage"
}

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
  [ "$(podman inspect --format '{{.State.Running}}' "$1")" = true ] || fail "$1 has exited"
  podman healthcheck run "$1" 2>/dev/null || { sleep 1 && false; }
}

# expect_user <user id> <container>: of the server, which is process 1.
expect_user() { expect "^Uid:(\\s+$1){4}\$" podman exec "$2" cat /proc/1/status; }

containers() { podman ps --all --format '{{.Names}}' --filter "name=^$PROJECT"; }

remove_containers() {
  podman pod ps --quiet --filter "name=^$PROJECT" | xargs -r podman pod rm --force --time 0
  containers | xargs -r podman rm --force --time 0 --volumes
  podman volume ls --quiet | sed -n "/^$PROJECT/p" | xargs -r podman volume rm --force
  podman network ls --quiet | sed -n "/^$PROJECT/p" | xargs -r podman network rm --force
} >/dev/null

clean_up() {
  local status=$? container
  set +e
  if [ "$status" -ne 0 ]; then
    for container in $(containers); do
      echo "--- $container"
      podman logs --tail 15 "$container"
      if [[ "$container" != *haproxy* ]]; then podman exec "$container" ferricstore health; fi
    done >&2
  fi
  remove_containers
  if [ -n "$API_SERVICE" ]; then kill "$API_SERVICE"; fi
  podman rmi --ignore --no-prune "ferricstore:$PROJECT" "ferricstore:$PROJECT-previous" >/dev/null
  rm -rf "$SCRATCH"
}
