# shellcheck shell=bash
# Sourced by scripts/check images: the examples that run a single container.

RESTRICTED=(--read-only --tmpfs /tmp --cap-drop ALL --security-opt no-new-privileges)

# start <option>... <image> [argument]...: replaces the container PROJECT and waits for it.
start() {
  if [ -n "$(containers)" ]; then remove_container "$PROJECT"; fi
  quietly engine run --detach --name "$PROJECT" --publish "$PUBLISH_ON:6379-6380:6379-6380" "$@"
  await_ready "$PROJECT"
}

inside() { engine exec "$PROJECT" "$@"; }
once() { timeout 120 "$ENGINE" run --rm --name "$PROJECT-once" --network none "$@"; }

# new_directory: prints the path of an empty directory of root's, such as Docker creates.
new_directory() {
  local directory
  directory="$(mktemp -d -p "$SCRATCH")"
  chmod 755 "$directory"
  echo "$directory"
}

check_defaults() {
  start --volume "${PROJECT}_data:/data" "$IMAGE"
  expect_user 10001 "$PROJECT"
  expect '^OK$' inside ferricstore cli SET greeting hello
  # Docker's default profile allows io_uring before version 25.
  if [ "$ENGINE" = podman ]; then
    expect 'I/O back end posix' engine logs "$PROJECT"
    expect 'io_uring +refused' inside ferricstore doctor
  fi
  expect 'PROBLEM +file system +overlay' inside ferricstore doctor --data-dir /tmp
  expect 'DENIED' redis PING
  expect 'only at localhost' curl -s -H 'host: localhost' "$PUBLISH_ON:6380/dashboard/figures"
  engine stop "$PROJECT" >/dev/null
  expect '^0$' engine inspect --format '{{.State.ExitCode}}' "$PROJECT"

  start --volume "${PROJECT}_data:/data" --volume "${PROJECT}_backups:/backups" \
    --env FERRICSTORE_PASSWORD=secret "$IMAGE"
  REDISCLI_AUTH=secret expect '^hello$' redis GET greeting
  expect '^OK' inside ferricstore cli FERRICSTORE.BACKUP /backups/first
  quietly once --volume "${PROJECT}_backups:/backups" "$IMAGE" check /backups/first
  echo "ok: not root, protected by default, a clean stop, and lasting data and backups"
}

check_options() {
  local directory
  start "$IMAGE" --requirepass secret --maxmemory 2gb
  REDISCLI_AUTH=secret expect '^2147483648$' redis CONFIG GET maxmemory
  expect 'NOAUTH' redis PING
  expect '^PONG$' inside redis-cli -a secret ping

  directory="$(new_directory)"
  echo "requirepass from-file" >"$directory/redis.conf"
  start --volume "$directory:/etc/redis:ro" "$IMAGE" /etc/redis/redis.conf
  REDISCLI_AUTH=from-file expect '^PONG$' redis PING
  REDISCLI_AUTH=from-file expect '^PONG$' engine run --rm --network "container:$PROJECT" \
    --env REDISCLI_AUTH "$IMAGE" redis-cli PING

  expect 'cannot start.*no-such-option' once "$IMAGE" redis-server --no-such-option 1
  expect '^ferricstore [0-9]' once "$IMAGE" --version
  expect '^ferricstore [0-9]' once "$IMAGE" ferricstore version
  expect '^ferricstore [0-9]' once "$IMAGE" /opt/ferricstore/bin/ferricstore version
  expect '^10001$' once "$IMAGE" sh -c 'id -u'
  expect '^10001$' once "$IMAGE" /bin/sh -c 'id -u'
  echo "ok: options, a configuration file and Redis's commands after the image's name"
}

# serves_as <user id> <option>...
serves_as() {
  start "${@:2}" "$IMAGE"
  expect_user "$1" "$PROJECT"
  expect '^OK$' inside ferricstore cli SET greeting hello
}

check_mounts() {
  local partition
  partition="$(new_directory)"
  mkdir -m 700 "$partition/lost+found"
  serves_as 10001 --volume "$partition:/data" --volume "$(new_directory):/backups"
  expect '^OK' inside ferricstore cli FERRICSTORE.BACKUP /backups/first
  serves_as 10001 --tmpfs /data:size=8g "${RESTRICTED[@]}"
  serves_as 1234 --user 1234:1234 --volume "$(new_directory):/data"
  # As OpenShift runs it.
  serves_as 1000680000 --user 1000680000:0 --volume "${PROJECT}_data:/data" "${RESTRICTED[@]}"
  echo "ok: a directory of root's, a tmpfs and arbitrary users"
}

check_refusals() {
  local directory
  directory="$(new_directory)"
  expect 'cannot start.*chown -R 10001:10001 /data' \
    once --volume "$directory:/data" "${RESTRICTED[@]}" "$IMAGE"

  touch "$directory/precious"
  expect 'cannot start.*chown -R 1234:5678 /data' \
    once --volume "$directory:/data" --user 1234:5678 "$IMAGE"
  expect '^usage' once "$IMAGE" sh -c '/usr/local/libexec/claim-volume /mnt'
  expect '^0$' stat --format %u "$directory"
  chown -R 1234:5678 "$directory"
  serves_as 1234 --volume "$directory:/data" --user 1234:5678

  expect 'cannot start.*FERRICSTORE_COOKIE' once --env FERRICSTORE_NODE_NAME=store@a \
    --env FERRICSTORE_CLUSTER_NODES=store@a,store@b,store@c "$IMAGE"
  echo "ok: an unwritable directory is refused with a chown that helps, and so is the public cookie"
}

check_seccomp() {
  local profile
  cat >"$SCRATCH/permissive.json" <<'JSON'
{ "defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{ "action": "SCMP_ACT_ALLOW",
  "names": ["io_uring_enter", "io_uring_register", "io_uring_setup"] }] }
JSON
  for profile in deploy/seccomp.json "$SCRATCH/permissive.json"; do
    serves_as 10001 --security-opt "seccomp=$profile" --volume "$(new_directory):/data"
    expect 'I/O back end (io_)?uring' engine logs "$PROJECT"
  done
  echo "ok: io_uring under our seccomp profile and under a permissive one"
}

# The steps of docs/operations/troubleshooting.md.
check_stack_trace() {
  local process
  serves_as 10001 "${RESTRICTED[@]}" --security-opt seccomp=deploy/seccomp.json
  process="$(engine inspect --format '{{.State.Pid}}' "$PROJECT")"
  expect '^#[0-9]+ .* in .*ferric_engine(\[[0-9a-f]+\])?::' \
    timeout 120 gdb -batch -p "$process" -ex 'thread apply all backtrace'
  expect '^hello$' inside ferricstore cli GET greeting
  echo "ok: gdb on the host names the server's functions, and the server then continues"
}

# A Deployment's replicas are unrelated servers, so one with each kind of volume stands for all.
check_deployment() {
  local volume container
  for volume in "emptyDir: {}" "hostPath: { path: $(new_directory) }"; do
    cat >"$SCRATCH/deployment.yaml" <<YAML
apiVersion: apps/v1
kind: Deployment
metadata: { name: $PROJECT }
spec:
  replicas: 1
  selector: { matchLabels: { app: store } }
  template:
    metadata: { labels: { app: store } }
    spec:
      volumes: [{ name: $PROJECT, $volume }]
      containers:
        - name: store
          image: $IMAGE
          ports: [{ containerPort: 6379, hostPort: 6379, hostIP: $PUBLISH_ON }]
          volumeMounts: [{ name: $PROJECT, mountPath: /data }]
          resources: { limits: { cpu: "$(nproc)", memory: 8Gi } }
          env:
            - { name: FERRICSTORE_PROTECTED_MODE, value: "false" }
            - { name: FERRICSTORE_NODE_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
YAML
    podman network create "${PROJECT}_pods" >/dev/null
    quietly podman kube play --network "${PROJECT}_pods" "$SCRATCH/deployment.yaml"
    wait_until "the pod answers" serves
    expect '^OK$' redis SET greeting hello
    container="$(containers | grep -e '-store$')"
    expect_user 10001 "$container"
    expect 'single server.*FERRICSTORE_CLUSTER_NODES' engine logs "$container"
    remove_containers
  done
  echo "ok: a Deployment's pod serves, and says that it is a single server"
}
