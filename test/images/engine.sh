# shellcheck shell=bash
# Sourced by scripts/check images: starts ENGINE, which is podman or docker, and hides how the two
# differ. It runs in namespaces of its own, with an empty store in STORE. So the machine's network,
# firewall, images and containers stay as they are, and everything ends with the check.

engine() { "$ENGINE" "$@"; }

start_engine() {
  # An engine of the machine has its sockets and locks there.
  mount -t tmpfs run /run
  mount -t tmpfs shm /dev/shm
  ip link set lo up
  "start_$ENGINE"
}

start_podman() {
  unset CONTAINER_HOST CONTAINER_CONNECTION
  export CONTAINERS_STORAGE_CONF="$SCRATCH/storage.conf"
  printf '[storage]\ndriver = "overlay"\nrunroot = "/run/storage"\ngraphroot = "%s"\n' "$STORE" \
    >"$CONTAINERS_STORAGE_CONF"
  mkdir -p /etc/containers/networks
  mount -t tmpfs networks /etc/containers/networks
  echo "on Podman $(podman version --format '{{.Client.Version}}'):"
}

start_docker() {
  unset "${!DOCKER_@}" COMPOSE_FILE
  export DOCKER_HOST=unix:///run/docker.sock DOCKER_CONFIG="$SCRATCH/client"
  mkdir -p /etc/docker
  mount -t tmpfs settings /etc/docker
  dockerd --data-root "$STORE" >"$SCRATCH/dockerd.log" 2>&1 &
  POLL_INTERVAL=0.5 wait_until "Docker Engine answers" docker_answers $!
  echo "on Docker Engine $(docker version --format '{{.Server.Version}}'):"
}

# docker_answers <process>
docker_answers() {
  ! has_exited "$1" || fail "Docker Engine has exited: $(tail -n 5 "$SCRATCH/dockerd.log")"
  docker info 2>/dev/null
}

# load_image <archive> <name>
load_image() {
  local loaded
  loaded="$(engine load --quiet --input "$1")"
  engine tag "${loaded##* }" "$2"
}

# compose <folder> <argument>...: each engine's usual tool, in the copy of the checkout.
compose() {
  local tool=podman-compose
  if [ "$ENGINE" = docker ]; then tool="$COMPOSE_DIR/bin/docker-compose"; fi
  (cd "$SCRATCH/checkout/$1" && "$tool" --project-name "$PROJECT" "${@:2}" </dev/null)
}

# is_healthy <container>: by the image's health check. Podman runs none without systemd's timers.
is_healthy() {
  if [ "$ENGINE" = podman ]; then
    podman healthcheck run "$1" 2>/dev/null
  else
    [ "$(docker inspect --format '{{.State.Health.Status}}' "$1")" = healthy ]
  fi
}

containers() { engine ps --all --format '{{.Names}}'; }

# remove_container <container>...: with their anonymous volumes.
remove_container() {
  local at_once=()
  if [ "$ENGINE" = podman ]; then at_once=(--time 0); fi
  engine rm --force --volumes "${at_once[@]}" "$@" >/dev/null
}

remove_containers() {
  local container
  if [ "$ENGINE" = podman ]; then podman pod rm --all --force --time 0; fi
  for container in $(containers); do remove_container "$container"; done
  engine volume ls --quiet | xargs -r "$ENGINE" volume rm --force
  engine network prune --force
} >/dev/null

# On exit. Removing the containers also removes their control groups, which have no namespace.
stop_engine() {
  local status=$? container
  set +e
  if [ "$status" -ne 0 ]; then
    for container in $(containers); do
      echo "--- $container"
      engine logs --tail 15 "$container"
      if [[ "$container" != *haproxy* ]]; then engine exec "$container" ferricstore health; fi
    done >&2
  fi
  remove_containers
}
