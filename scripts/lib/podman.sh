# shellcheck shell=bash
# Sourced by the checks that run containers. SCRATCH is their temporary folder.

# An administrator's configuration is left alone. Podman's defaults fail where root may not raise
# its limits, and crun does not support a mix of both cgroup versions.
configure_podman() {
  if [ -n "${CONTAINERS_CONF:-}" ] || [ -e /etc/containers/containers.conf ]; then return 0; fi
  local files processes limits
  files="$(ulimit -Hn)"
  # Podman lowers its own limit to pid_max.
  processes="$({ ulimit -Hu && cat /proc/sys/kernel/pid_max; } | grep -v unlimited | sort -n)"
  processes="${processes%%$'\n'*}"
  limits="\"nofile=$files:$files\", \"nproc=$processes:$processes\""
  export CONTAINERS_CONF="$SCRATCH/containers.conf"
  sed -e "/^\[containers\]/a default_ulimits = [$limits]" \
    -e '/^\[engine\]/a runtime = "runc"' /usr/share/containers/containers.conf >"$CONTAINERS_CONF"
}

# install_podman: exits with status 77 where containers cannot run.
install_podman() {
  if [ "$(id -u)" -ne 0 ] || ! unshare --mount --net --pid --fork true; then
    echo "${0##*/}: this needs root and namespaces" >&2
    exit 77
  fi
  scripts/lib/setup podman runc netavark aardvark-dns iptables curl python3
  configure_podman
}

# stage_release <folder> <release>: fills the folder with what the Dockerfile's stage `build` makes.
stage_release() {
  [ -x "$2/bin/ferricstore" ] || fail "$2 is not a release: it has no bin/ferricstore"
  mkdir -p "$1/opt/ferricstore"
  cp -a "$2/." "$1/opt/ferricstore"
  chmod -R a+rX "$1"
  install -D -m 644 {,"$1"}/etc/ssl/certs/ca-certificates.crt
  install -D -m 644 {,"$1"}/usr/share/doc/ca-certificates/copyright
}
