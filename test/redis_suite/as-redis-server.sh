#!/usr/bin/env bash
# Starts FerricStore the way redis-server is started, for tests that know nothing else: with a configuration file, and
# lines on standard output that say which process it is and when it is ready. RELEASE_SCRIPT is the release's start
# script.
#
#   as-redis-server.sh FILE [--DIRECTIVE VALUE…]
#
# Directives that a release takes from its environment are given to it there; the others are set once it runs, if they
# have a meaning. Its HTTP port is 10,000 above that for clients, where Redis has its cluster's.
set -euo pipefail

declare -A SETTINGS=() LATER=([reported-redis-version]=7.0.0)
USERS=""
DIR="$PWD"

# directive <name> <value>: takes note of one.
directive() {
  local name="${1,,}" value="$2"
  # A value may be in quotes.
  case "$value" in \"*\" | \'*\') value="${value:1:-1}" ;; esac
  case "$name" in
    port | tls-port | bind | maxclients | aclfile | tls-auth-clients | tls-protocols) SETTINGS[$name]="$value" ;;
    tls-cert-file | tls-key-file | tls-key-file-pass | tls-ca-cert-file | unixsocket) SETTINGS[$name]="$value" ;;
    requirepass | appendfsync | protected-mode) SETTINGS[$name]="$value" ;;
    dir) DIR="$(realpath -m "$value")" ;;
    user) USERS+="user $value"$'\n' ;;
    *) LATER[$name]="$value" ;;
  esac
}

# set_later: waits for the server, sets the other directives and says that it is ready.
set_later() {
  local name answer client=(redis-cli -s "${SETTINGS[unixsocket]}")
  if [ -n "${SETTINGS[requirepass]:-}" ]; then client+=(--no-auth-warning -a "${SETTINGS[requirepass]}"); fi
  until "${client[@]}" ping >/dev/null 2>&1; do
    # One that has ended and that nobody has asked about still has a process id, but no program.
    if [ ! -e "/proc/$1/exe" ]; then
      echo "it ended, PID: $1"
      return
    fi
    sleep 0.05
  done
  for name in "${!LATER[@]}"; do
    answer="$("${client[@]}" config set "$name" "${LATER[$name]}" 2>&1)"
    if [ "$answer" != OK ]; then echo "not set: $name ${LATER[$name]}: $answer"; fi
  done
  echo "FerricStore in the place of redis-server, PID: $1"
  echo "Ready to accept connections"
}

if [ $# -gt 0 ] && [[ "$1" != --* ]]; then
  while read -r name value; do
    if [ -n "$name" ] && [[ "$name" != \#* ]]; then directive "$name" "$value"; fi
  done <"$1"
  shift
fi
while [ $# -gt 0 ]; do
  directive "${1#--}" "${2:-}"
  shift $(($# > 1 ? 2 : 1))
done

mkdir -p "$DIR"
if [ -n "$USERS" ]; then printf '%s' "$USERS" >"$DIR/users.acl"; fi
# Some tests start a server only to see why it does not start. Nothing may end up on the usual port.
port="${SETTINGS[port]:?no port is given}"
first="$port"
if [ "$first" = 0 ]; then first="${SETTINGS[tls-port]}"; fi
: "${SETTINGS[unixsocket]:=$DIR/socket}"

export FERRICSTORE_DATA_DIR="$DIR" FERRICSTORE_PORT="$port" FERRICSTORE_HEALTH_PORT=$((first + 10000)) \
  FERRICSTORE_UNIX_SOCKET="${SETTINGS[unixsocket]}" FERRICSTORE_BIND="${SETTINGS[bind]:-127.0.0.1}" \
  FERRICSTORE_PASSWORD="${SETTINGS[requirepass]:-}" FERRICSTORE_MAXCLIENTS="${SETTINGS[maxclients]:-}" \
  FERRICSTORE_MAX_MEMORY=512mb RELEASE_TMP="$DIR/tmp"
if [ "${SETTINGS[appendfsync]:-}" != always ]; then export FERRICSTORE_DURABILITY=async; fi
if [ "${SETTINGS[protected-mode]:-yes}" = no ]; then export FERRICSTORE_PROTECTED_MODE=false; fi
if [ -n "${SETTINGS[aclfile]:-}" ]; then
  FERRICSTORE_ACL_FILE="$(cd "$DIR" && realpath -m "${SETTINGS[aclfile]}")"
  export FERRICSTORE_ACL_FILE
fi
if [ -n "${SETTINGS[tls-port]:-}" ]; then
  export FERRICSTORE_TLS_PORT="${SETTINGS[tls-port]}" FERRICSTORE_TLS_CERT_FILE="${SETTINGS[tls-cert-file]}" \
    FERRICSTORE_TLS_KEY_FILE="${SETTINGS[tls-key-file]}" FERRICSTORE_TLS_CA_FILE="${SETTINGS[tls-ca-cert-file]:-}" \
    FERRICSTORE_TLS_AUTH_CLIENTS="${SETTINGS[tls-auth-clients]:-}"
fi

set_later "$$" &
# It ends with the test that has started it.
exec setpriv --pdeathsig KILL -- "$RELEASE_SCRIPT" start
