# Sourced, after environment.sh, by the scripts that run a cluster of three nodes and HAProxy on this machine. They set:
#   CLUSTER_PORT   HAProxy's. Node 1 serves clients at the port after it; its health port is 100 further on, and the port where it
#                  hears other nodes 200.
#   CLUSTER_NAME   what the nodes are called, before their number
#   CLUSTER_DATA   the directory of their data

source "$ROOT/scripts/lib/ports.sh"
source "$ROOT/scripts/lib/waiting.sh"

NODES=(1 2 3)
# Consecutive nodes form a group. The groups are numbered from 0 here.
GROUP_SIZE=3

# run_node <number>: becomes that node.
run_node() {
  local other others=()
  # Without nodes of the first group in its list, a later group would found a cluster of its own.
  for other in "${NODES[@]}"; do
    case "$(((other - 1) / GROUP_SIZE))" in
      0 | $((($1 - 1) / GROUP_SIZE))) others+=("$(listing "$other")") ;;
    esac
  done
  FERRICSTORE_CLUSTER_NODES="$(IFS=,; echo "${others[*]}")"
  export FERRICSTORE_CLUSTER_NODES FERRICSTORE_CLUSTER_PORT=$((CLUSTER_PORT + 200 + $1))
  export FERRICSTORE_BIND=127.0.0.1 FERRICSTORE_PORT=$((CLUSTER_PORT + $1)) FERRICSTORE_HEALTH_PORT=$((CLUSTER_PORT + 100 + $1))
  export FERRICSTORE_NODE_NAME="$CLUSTER_NAME$1@127.0.0.1"
  export FERRICSTORE_DATA_DIR="$CLUSTER_DATA/$1" RELEASE_TMP="$CLUSTER_DATA/$1/tmp"
  mkdir -p "$RELEASE_TMP"
  exec setpriv --pdeathsig TERM "$RELEASE/bin/ferricstore" start
}

# listing <number>: as FERRICSTORE_CLUSTER_NODES and `cluster split` name that node.
listing() { echo "$CLUSTER_NAME$1@127.0.0.1:$((CLUSTER_PORT + 200 + $1))"; }

# use_groups <count> [<nodes in each>]: before the cluster is prepared. The nodes of all groups but
# the first wait for `split_off`.
use_groups() {
  GROUP_SIZE="${2:-3}"
  mapfile -t NODES < <(seq $(($1 * GROUP_SIZE)))
}

# nodes_of <group>
nodes_of() { seq $(($1 * GROUP_SIZE + 1)) $((($1 + 1) * GROUP_SIZE)); }

# wait_for_group <group>
wait_for_group() {
  local node
  for node in $(nodes_of "$1"); do wait_until "node $node is ready" is_ready "$node"; done
}

# split_off <group> <parent> [<option>...]: returns when the nodes of that group, which must have
# been started, serve their slots.
split_off() {
  local node listings=()
  wait_for_group "$2"
  for node in $(nodes_of "$1"); do
    wait_until "node $node has booted" is_live "$node"
    listings+=("$(listing "$node")")
  done
  on_node $(($2 * GROUP_SIZE + 1)) cluster split --yes "${listings[@]}" "${@:3}" || return
  wait_for_group "$1"
}

# prepare_cluster <name> [<further offset>...]: instead of setting these, for a cluster that is thrown away.
prepare_cluster() {
  local node offset offsets=()
  for offset in 0 100 200 "${@:2}"; do
    for node in "${NODES[@]}"; do offsets+=($((offset + node))); done
  done
  CLUSTER_PORT="$(free_port_with "${offsets[@]}")" CLUSTER_NAME="$1$$_" NODE_PROCESSES=()
  mkdir -p target/harness
  CLUSTER_DATA="$(mktemp -d "$ROOT/target/harness/$1.XXXXXX")"
}

# start_cluster: prepares one, and starts all nodes.
start_cluster() {
  prepare_cluster node
  start_nodes "${NODES[@]}"
}

# start_nodes <number>...: returns when all nodes are ready. Leaves the number of the LEADER, and NODE_PROCESSES.
start_nodes() {
  local node
  for node in "$@"; do
    run_node "$node" >>"$CLUSTER_DATA/node$node.log" &
    NODE_PROCESSES[node]=$!
  done
  for node in "${NODES[@]}"; do wait_until "node $node is ready" is_ready "$node"; done
  wait_until "a node leads" note_leader
}

end_cluster() {
  kill_processes "${NODE_PROCESSES[@]}"
  NODE_PROCESSES=()
  rm -rf "${CLUSTER_DATA:-}"
}

# check_ports: another server on one of our ports would be written to.
check_ports() {
  local port node offset ports=("$CLUSTER_PORT")
  for offset in 0 100 200; do
    for node in "${NODES[@]}"; do ports+=($((CLUSTER_PORT + offset + node))); done
  done
  for port in "${ports[@]}"; do
    # 0A: it listens.
    if grep -qsE "$(printf '[0-9A-F]+:%04X [0-9A-F]+:0000 0A' "$port")" /proc/net/tcp /proc/net/tcp6; then
      fail "port $port is in use"
    fi
  done
}

# ask <node> <path>: what its health port answers, if it does.
ask() { http_get $((CLUSTER_PORT + 100 + $1)) "$2" 10; }

# frames <node>: prints how many frames of the log it has, or 0 if it does not answer.
frames() { ask "$1" /metrics | awk '$1 == "ferricstore_cluster_frames_total" { n = $2 } END { print n ? n : 0 }' || true; }

has_frames() { [ "$(frames "$1")" -ge "$2" ]; }

# Prints the number of the node that leads.
leader() {
  local node
  for node in "${NODES[@]}"; do
    if [[ "$(ask "$node" /health/leader)" == "HTTP/1.1 200"* ]]; then echo "$node" && return 0; fi
  done
  return 1
}

# on_node <number> <argument>...: runs bin/ferricstore for that node.
on_node() { FERRICSTORE_NODE_NAME="$CLUSTER_NAME$1@127.0.0.1" "$RELEASE/bin/ferricstore" "${@:2}"; }

# transfer_to <number>: returns when that node leads.
transfer_to() { on_node "$1" cluster transfer-leader "$CLUSTER_NAME$1@127.0.0.1" >/dev/null; }

note_leader() { LEADER="$(leader)"; }

is_ready() { [[ "$(ask "$1" /health/ready)" == "HTTP/1.1 200"* ]]; }

is_live() { [[ "$(ask "$1" /health/live)" == "HTTP/1.1 200"* ]]; }

# run_haproxy: becomes HAProxy, which sends new clients to the node that leads, or else to any.
run_haproxy() {
  haproxy_configuration >"$CLUSTER_DATA/haproxy.cfg"
  exec setpriv --pdeathsig TERM haproxy -db -f "$CLUSTER_DATA/haproxy.cfg"
}

haproxy_configuration() {
  cat <<END_OF_CONFIGURATION
defaults
  mode tcp
  timeout connect 1s
  timeout client 1h
  timeout server 1h
  # Clients try again by themselves, and sooner than HAProxy, which would hold them for a second or more at a node that has just died.
  retries 0
  # A busy node takes its time to answer, and being thought dead costs it all of its clients. A dead one refuses at once.
  timeout check 1s
  default-server inter 200ms fastinter 50ms fall 1 rise 1

backend leader
  option httpchk GET /health/leader
$(haproxy_servers)

# Connections outlast a change of leader, so only a node that is down loses them.
listen redis
  bind 127.0.0.1:$CLUSTER_PORT
  option httpchk GET /health/live
$(haproxy_servers on-marked-down shutdown-sessions)
END_OF_CONFIGURATION
  local node
  for node in "${NODES[@]}"; do echo "  use-server node$node if { srv_is_up(leader/node$node) }"; done
}

# haproxy_servers <option>...
haproxy_servers() {
  local node
  for node in "${NODES[@]}"; do
    echo "  server node$node 127.0.0.1:$((CLUSTER_PORT + node)) check port $((CLUSTER_PORT + 100 + node)) $*"
  done
}

# The rest is for scripts that keep process IDs by name in PROCESSES, and logs in CLUSTER_DATA.

has_ended() { has_exited "${PROCESSES[$1]}"; }

# Ends with the status of a process that has ended by itself, and says what it had to say.
check_alive() {
  local status=0
  has_ended "$1" || return 0
  wait "${PROCESSES[$1]}" || status=$?
  tail -n 20 "$CLUSTER_DATA/$1.log" >&2
  echo "$1 has ended with status $status" >&2
  exit $((status == 0 ? 1 : status))
}

serves() {
  check_alive "node$1"
  is_ready "$1"
}

# end_processes <name>...: with kill -9.
end_processes() {
  local name
  for name in "$@"; do
    kill_processes "${PROCESSES[$name]}"
    unset "PROCESSES[$name]"
  done
}
