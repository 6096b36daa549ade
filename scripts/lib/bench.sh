# Sourced, after environment.sh, by the scripts that measure: what they share.
# Gives them a directory for data, DATA, on the disk of the checkout, which goes when the script ends, and `measured`.

DATA=""
CHILD=""

# The programs are children and not in the foreground: only so can a signal end them, and with them, since the kernel
# ties those to their parent, the servers they have started.
end() {
  if [ -n "$CHILD" ]; then
    kill -TERM "$CHILD" 2>/dev/null || true
    wait "$CHILD" 2>/dev/null || true
  fi
  if [ -n "$DATA" ]; then rm -rf "$DATA"; fi
}

# prepare_data: makes DATA, and sees to it that everything is tidied up however the script ends.
prepare_data() {
  mkdir -p target/harness
  DATA="$(mktemp -d "$ROOT/target/harness/measured.XXXXXX")"
  trap end EXIT
  trap 'exit 130' INT
  trap 'exit 143' TERM HUP
}

# prepare_groups: after prepare_data, creates the memory control groups `ours` and `peer` below
# `group`, and removes them when the script ends.
prepare_groups() {
  source scripts/lib/control_group.sh
  source scripts/lib/waiting.sh
  choose_control_group "ferricstore-bench-$$"
  trap 'end; remove_groups' EXIT
  mkdir "$group" "$group/ours" "$group/peer"
  if [ "$limit_file" = memory.max ]; then echo +memory >"$group/cgroup.subtree_control"; fi
}

remove_group() { [ ! -d "$1" ] || rmdir "$1" 2>/dev/null; }

remove_groups() {
  local each
  for each in "$group/ours" "$group/peer" "$group"; do
    wait_until "$each is empty" remove_group "$each"
  done
}

# measured <command> <argument>...: runs it; a signal for this script ends it.
measured() {
  local status=0
  "$@" &
  CHILD=$!
  wait "$CHILD" || status=$?
  CHILD=""
  return "$status"
}

# built <program>: the path of a program of bench/servers, built if need be.
# FERRIC_BENCH_PROGRAMS names a directory that already has the programs.
built() {
  if [ -n "${FERRIC_BENCH_PROGRAMS:-}" ]; then
    printf '%s\n' "$FERRIC_BENCH_PROGRAMS/$1"
    return
  fi
  cargo build --quiet --release --locked -p ferric-bench-servers --bin "$1" >&2 || return
  printf '%s\n' "${CARGO_TARGET_DIR:-$ROOT/target}/release/$1"
}

# all_peers: Debian's Redis 7.0, Redis 8 and Valkey 9, as --peers takes them.
all_peers() {
  local redis valkey
  redis="$(scripts/lib/peers redis)" && valkey="$(scripts/lib/peers valkey)" || return
  echo "redis-server,$redis,$valkey"
}

# show_help <script>: prints the comment at a script's beginning, if its caller asked for it.
show_help() {
  local script="$1" word
  shift
  for word in "$@"; do
    if [ "$word" = --help ] || [ "$word" = -h ]; then
      sed -n '2,/^[^#]/{/^#/{s/^# \{0,1\}//;p}}' "$script"
      exit 0
    fi
  done
}
