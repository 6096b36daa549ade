# shellcheck shell=bash
# Sourced by scripts/check images: the examples that use Compose, on the files as they are shipped.

# copy_files <checkout>: so that a check can add files beside them.
copy_files() {
  rm -rf "$SCRATCH/checkout"
  mkdir "$SCRATCH/checkout"
  cp -r "$1/docker-compose.yml" "$1/deploy" "$SCRATCH/checkout"
}

# has_previous_release <check>: reports a skip if it has not.
has_previous_release() {
  if [ -d "$SCRATCH/previous" ]; then return 0; fi
  report_skip "images/$1" "this checkout lacks the history of the previous release"
  return 1
}

container_of() { containers | grep -E "[-_]$1[-_]1\$"; }

# await_cluster <service>...
await_cluster() {
  local service
  for service in "$@"; do await_ready "$(container_of "$service")"; done
  wait_until "the published port answers" serves
}

# A file that is tuned for throughput, with a host directory that the engine creates as root.
check_tuned() {
  mkdir -p "$SCRATCH/checkout"
  cat >"$SCRATCH/checkout/docker-compose.yml" <<YAML
services:
  ferricstore:
    image: $IMAGE
    ports: ["$PUBLISH_ON:6379:6379"]
    environment: { FERRICSTORE_PROTECTED_MODE: "false" }
    volumes: ["$SCRATCH/nvme/ferricstore:/data"]
    security_opt: ["seccomp:unconfined"]
    cpuset: "$(sed -n 's/^Cpus_allowed_list:\s*//p' /proc/self/status)"
    mem_swappiness: 0
YAML
  quietly compose . up -d
  await_ready "$(container_of ferricstore)"
  expect '^OK$' redis SET greeting hello
  expect 'I/O back end (io_)?uring' engine logs "$(container_of ferricstore)"
  expect_user 10001 "$(container_of ferricstore)"
  echo "ok: a tuned Compose file with a host directory, a CPU set and no seccomp filter"
}

# survives_down <folder> <service>...: a running project keeps a key and a backup.
survives_down() {
  expect '"OK"' http "$PUBLISH_ON:6382/set/greeting/hello"
  expect 'Garbage' curl -s "$PUBLISH_ON:6380/dashboard/app.js"
  expect '^OK' redis FERRICSTORE.BACKUP /backups/first
  expect 'I/O back end (io_)?uring' engine logs "$(container_of "$2")"
  quietly compose "$1" down --timeout 100
  quietly compose "$1" up -d
  await_cluster "${@:2}"
  expect '^hello$' redis GET greeting
  quietly engine exec "$(container_of "$2")" ferricstore check /backups/first
}

# with_secrets <folder> <service>...
with_secrets() {
  local -x FERRICSTORE_PASSWORD=secret REDISCLI_AUTH=secret FERRICSTORE_COOKIE=another-secret
  copy_files .
  quietly compose "$1" up -d
  await_cluster "${@:2}"
  survives_down "$@"
  echo "ok: $1 has io_uring, and keeps its data and a backup over down and up"
}

check_single() { with_secrets deploy/single ferricstore; }
check_supplied() { with_secrets deploy/cluster node1 node2 node3; }

check_sharded() {
  local -x FERRICSTORE_PASSWORD=secret REDISCLI_AUTH=secret FERRICSTORE_COOKIE=another-secret
  local node
  copy_files .
  quietly compose deploy/sharded up -d
  wait_until "node1 answers" engine exec "$(container_of node1)" ferricstore rpc :ok
  quietly engine exec "$(container_of node1)" ferricstore cluster bootstrap
  await_cluster node1 node2 node3
  expect '^OK$' redis MSET a 1 b 2
  quietly engine exec "$(container_of node1)" ferricstore cluster add-group --yes store@node{4,5,6}
  quietly engine exec "$(container_of node1)" ferricstore cluster rebalance --yes
  await_cluster node{1..6}
  expect '^1 .*[0-9]-[0-9].* ready$' engine exec "$(container_of node2)" ferricstore cluster status
  expect '^OK' redis FERRICSTORE.BACKUP /backups/first
  quietly compose deploy/sharded down --timeout 100
  quietly compose deploy/sharded up -d
  await_cluster node{1..6}
  # A node is ready when its own group has a leader, and may connect to the other group later.
  for node in node{1..6}; do wait_until "$node reaches both groups" reaches_both_groups "$node"; done
  expect '^"1","2"$' redis --csv MGET a b
  quietly engine exec "$(container_of node1)" ferricstore check /backups/first/group-1
  quietly engine exec "$(container_of node1)" ferricstore cluster remove-group 1 --yes
  quietly compose deploy/sharded stop node{4,5,6}
  expect '^"1","2"$' engine exec "$(container_of node1)" ferricstore cli --csv MGET a b
  echo "ok: deploy/sharded grows, keeps both groups and their backup over down and up, and shrinks"
}

reaches_both_groups() {
  [[ "$(engine exec "$(container_of "$1")" ferricstore cli MGET a b 2>&1)" != *CLUSTERDOWN* ]]
}

check_fresh() {
  local -x REDISCLI_AUTH
  local node
  copy_files .
  quietly compose . up -d
  node="$(container_of ferricstore)"
  await_ready "$node"
  REDISCLI_AUTH="$(engine exec "$node" cat /secrets/password)"
  [[ "$REDISCLI_AUTH" =~ ^[0-9a-f]{48}$ ]] || fail "the generated password is '$REDISCLI_AUTH'"
  await_cluster node2 node3
  expect 'NOAUTH' env -u REDISCLI_AUTH redis-cli -h "$PUBLISH_ON" PING
  expect '^PONG$' engine exec "$node" ferricstore cli PING
  survives_down . ferricstore node2 node3
  echo "ok: the root file starts three nodes without preparation, and keeps its secrets"
}

check_variables() {
  passes_variables . ferricstore node2 node3
  passes_variables deploy/cluster node1 node2 node3
}

# passes_variables <folder> <service>...
passes_variables() {
  local -x FERRICSTORE_PASSWORD=secret REDISCLI_AUTH=secret FERRICSTORE_COOKIE=another-secret
  local node
  copy_files .
  printf 'FERRICSTORE_%s\n' REDIS_CLUSTER_PORT=7379 SENTINEL_PORT=26379 SENTINEL_MASTERS=shop \
    "SENTINEL_PASSWORD='two words'" MAX_MEMORY=2gb >"$SCRATCH/checkout/$1/.env"
  quietly compose "$1" up -d
  await_cluster "${@:2}"
  node="$(container_of node2)"
  expect 'memory budget 2048 MiB' engine logs "$node"
  expect '^cluster_state:ok' on_port "$node" 7379 CLUSTER INFO
  REDISCLI_AUTH="two words" expect '^6383$' on_port "$node" 26379 \
    SENTINEL GET-MASTER-ADDR-BY-NAME shop
  expect 'NOAUTH' on_port "$node" 26379 SENTINEL MASTERS
  remove_containers
  echo "ok: the variables of $1/.env reach the nodes"
}

# on_port <container> <port> <command>...: for a port that is not published.
on_port() {
  local address
  address="$(engine inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "$1")"
  timeout 20 redis-cli -h "$address" -p "$2" "${@:3}"
}

check_clients() {
  local -x REDISCLI_AUTH ANNOUNCE_HOST="$PUBLISH_ON"
  local service
  copy_files .
  quietly compose . up -d
  await_ready "$(container_of ferricstore)"
  REDISCLI_AUTH="$(engine exec "$(container_of ferricstore)" cat /secrets/password)"
  await_cluster node2 node3
  run_workload standalone 6379
  for service in ferricstore node2 node3; do
    expect '^1000$' on_port "$(container_of "$service")" 6379 GET '{standalone}:count'
  done

  quietly compose . down --timeout 100
  quietly compose . -f docker-compose.yml -f deploy/compose-discovery.yml up -d
  await_cluster ferricstore node2 node3
  run_workload cluster 7102
  run_workload sentinel 7203
  echo "ok: three nodes serve redis-py in standalone, cluster and Sentinel mode"
}

# run_workload <mode> <port>: with Debian's Python, for which python3-redis is installed.
run_workload() {
  quietly timeout 120 /usr/bin/python3 test/images/workload.py "$1" "$PUBLISH_ON" "$2"
}

check_failover() {
  local -x FERRICSTORE_PASSWORD=secret REDISCLI_AUTH=secret
  copy_files .
  quietly compose . up -d
  await_cluster ferricstore node2 node3
  write_keys
  start_writers
  lose_node "$(leader)"
  lose_node "$(leader)"
  stop_writers
  expect_every_key
  echo "ok: two killed leaders lose none of $(acknowledged) acknowledged writes"
}

check_repeated() {
  local -x FERRICSTORE_PASSWORD=secret REDISCLI_AUTH=secret FERRICSTORE_COOKIE=another-secret
  restarts_only_on_request . ferricstore node2 node3
  restarts_only_on_request deploy/single ferricstore
  restarts_only_on_request deploy/cluster node1 node2 node3
}

# restarts_only_on_request <folder> <service>...
restarts_only_on_request() {
  # The older builder, because Compose reaches BuildKit only through a plugin that Debian 12 lacks.
  local -x DOCKER_BUILDKIT=0
  local before service
  copy_files .
  quietly engine rmi "$IMAGE"
  change_source first
  quietly compose "$1" up -d
  await_cluster "${@:2}"
  write_keys

  before="$(start_times)"
  change_source second
  quietly compose "$1" up -d
  [ "$(start_times)" = "$before" ] || fail "$1: a repeated up has restarted a container"

  quietly compose "$1" up -d --build
  await_cluster "${@:2}"
  for service in "${@:2}"; do
    expect '^second$' engine exec "$(container_of "$service")" printenv SOURCE
  done
  expect_every_key
  remove_containers
  engine tag "$TESTED_IMAGE" "$IMAGE"
  echo "ok: in $1, the first up builds, a repeated up restarts nothing, and up --build upgrades"
}

# change_source <name>: the next build gives another image, in seconds. With containerd's image
# store, every build does, even of the same source.
change_source() {
  printf 'FROM %s\nENV SOURCE=%s\n' "$TESTED_IMAGE" "$1" >"$SCRATCH/checkout/Dockerfile"
}

start_times() {
  containers | sort | xargs "$ENGINE" inspect --format '{{.Id}} {{.State.StartedAt}}'
}

# An operator of the previous release who wants to keep one server.
check_stay() {
  has_previous_release stay || return 0
  local -x REDISCLI_AUTH=secret FERRICSTORE_PASSWORD=secret
  run_previous_release
  copy_files .
  quietly compose deploy/single up -d
  await_cluster ferricstore
  expect_current_image ferricstore
  expect_every_key
  echo "ok: deploy/single serves the previous release's volume"
}

check_takeover() {
  has_previous_release takeover || return 0
  local -x REDISCLI_AUTH="it's a \$ecret #1"
  run_previous_release
  copy_files .
  FERRICSTORE_PASSWORD="$REDISCLI_AUTH" quietly compose . up -d
  await_cluster ferricstore node2 node3
  [ "$(containers | wc -l)" -eq 4 ] || fail "the old container is left: $(containers)"
  expect_every_key

  # The node that brought the data goes first, so the others must have all of it.
  start_writers
  lose_node ferricstore
  lose_node "$(leader)"
  stop_writers

  # Without the variable, the password stays.
  quietly compose . down
  quietly compose . up -d
  await_cluster ferricstore node2 node3
  expect_every_key
  echo "ok: the previous release's volume is taken over, and two killed nodes lose none of its" \
    "keys and none of $(acknowledged) acknowledged writes"
  restore_backup
}

# Leaves the previous release's Compose file running, with the keys of write_keys. The image's name
# then stands for the current release again, as it does after `up --build` has built it.
run_previous_release() {
  load_image "$SCRATCH/previous.tar" "$IMAGE"
  copy_files "$SCRATCH/previous"
  # Under that release's own profile, no thread starts on Docker Engine 20.10.
  cp deploy/seccomp.json "$SCRATCH/checkout/deploy"
  FERRICSTORE_PASSWORD="$REDISCLI_AUTH" quietly compose . up -d
  wait_until "the previous release answers" serves
  write_keys
  engine tag "$TESTED_IMAGE" "$IMAGE"
}

# expect_current_image <service>
expect_current_image() {
  expect "^$(engine image inspect --format '{{.Id}}' "$IMAGE")\$" \
    engine inspect --format '{{.Image}}' "$(container_of "$1")"
}

# Lists them in SCRATCH/keys.
write_keys() {
  seq -f 'old:%g' 5000 >"$SCRATCH/keys"
  expect 'errors: 0, replies: 5000' redis --pipe < <(sed 's/.*/SET & &\r/' "$SCRATCH/keys")
  expect '^3$' redis -n 5 RPUSH list a b c
  : >"$SCRATCH/acknowledged"
}

# Each key's value is its name.
expect_every_key() {
  cat "$SCRATCH/keys" "$SCRATCH/acknowledged" >"$SCRATCH/expected"
  xargs -a "$SCRATCH/expected" timeout 20 redis-cli -h "$PUBLISH_ON" MGET |
    cmp - "$SCRATCH/expected" || fail "keys are lost"
  expect '^a b c$' xargs < <(redis -n 5 LRANGE list 0 -1)
}

leader() {
  engine exec "$(container_of node2)" ferricstore cluster status |
    sed -n '1s/.*leader: store@\([a-z0-9]*\).*/\1/p'
}

# lose_node <service>
lose_node() {
  local container
  container="$(container_of "$1")"
  await_writes
  engine kill "$container" >/dev/null
  await_writes
  expect '^5000$' xargs -a "$SCRATCH/keys" timeout 20 redis-cli -h "$PUBLISH_ON" EXISTS
  engine start "$container" >/dev/null
  await_ready "$container"
}

start_writers() {
  local name
  WRITERS=()
  touch "$SCRATCH/writing"
  for name in a b; do
    write "$name" >>"$SCRATCH/acknowledged" &
    WRITERS+=($!)
  done
}

stop_writers() {
  rm "$SCRATCH/writing"
  wait "${WRITERS[@]}"
}

# write <name>: prints the keys whose writes were acknowledged.
write() {
  local count=0
  while [ -e "$SCRATCH/writing" ]; do
    count=$((count + 1))
    if [ "$(redis SET "$1:$count" "$1:$count" 2>&1)" = OK ]; then echo "$1:$count"; fi
  done
}

acknowledged() { wc -l <"$SCRATCH/acknowledged"; }
has_writes() { [ "$(acknowledged)" -ge "$1" ]; }

# Each write starts a process, so the time limit is on progress and not on all of them together.
await_writes() {
  local count wanted=$(($(acknowledged) + 200))
  while count="$(acknowledged)" && [ "$count" -lt "$wanted" ]; do
    wait_until "clients write" has_writes $((count + 1))
  done
}

# The steps of docs/operations/deployment.md.
restore_backup() {
  expect '^OK' compose . exec ferricstore ferricstore cli FERRICSTORE.BACKUP /backups/monday
  quietly compose . cp ferricstore:/backups/monday "$SCRATCH"
  [ -s "$SCRATCH/monday/STORE" ] || fail "the backup was not copied to the host"
  expect '^OK$' redis FLUSHALL
  quietly compose . exec ferricstore ferricstore check /backups/monday
  quietly compose . down
  quietly engine volume rm "$PROJECT"_data{,2,3}
  quietly compose . run --rm ferricstore sh -c 'cp -R /backups/monday/. /data'
  quietly compose . up -d
  await_cluster ferricstore node2 node3
  expect_every_key
  echo "ok: the cluster is restored from a backup"
}
