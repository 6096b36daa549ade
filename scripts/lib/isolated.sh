# shellcheck shell=bash
# Sourced, after environment.sh, by the checks that run scenarios without a route off the machine.

# All processes, links and mounts in these namespaces end with the check.
# shellcheck disable=SC2034 # for the caller
ISOLATE=(setpriv --pdeathsig KILL unshare --net --mount --pid --fork --kill-child --mount-proc)
