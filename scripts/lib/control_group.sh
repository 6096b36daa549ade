# shellcheck shell=bash
# Sourced by the scripts that limit a server's memory.

# choose_control_group <name>: sets `group` to the path for a memory control group, and `limit_file`
# to the name of its limit. In version 1 of the interface it lies below our own. In version 2 it lies
# beside our own, because a group that has processes gives its children no controller. In a
# container, scripts/lib/delegate-controllers must have run for that.
# shellcheck disable=SC2034
choose_control_group() {
  local own_v1 own_v2
  own_v1="$(sed -n 's/^[0-9]*:memory://p' /proc/self/cgroup)"
  if [ -n "$own_v1" ]; then
    group="/sys/fs/cgroup/memory$own_v1/$1" limit_file=memory.limit_in_bytes
  else
    own_v2="$(sed -n 's/^0:://p' /proc/self/cgroup)"
    group="/sys/fs/cgroup${own_v2%/*}/$1" limit_file=memory.max
  fi
}
