# shellcheck shell=bash
# Sourced by the scripts that limit a server's memory.

# choose_control_group <name>: sets `group` to the path for a memory control group below our own, in
# either version of the interface, and `limit_file` to the name of its limit.
# shellcheck disable=SC2034
choose_control_group() {
  local own_v1
  own_v1="$(sed -n 's/^[0-9]*:memory://p' /proc/self/cgroup)"
  if [ -n "$own_v1" ]; then
    group="/sys/fs/cgroup/memory$own_v1/$1" limit_file=memory.limit_in_bytes
  else
    group="/sys/fs/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)/$1" limit_file=memory.max
  fi
}
