# Sourced by the `run` of a client, in the client's directory. Installs what the client needs below target/compat and
# runs its program; where it cannot be had, ends with the status that means "skipped".

CLIENT="$(basename "$PWD")"
INSTALLED="$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)/target/compat/$CLIENT"

# skip <reason>: ends the test.
skip() {
  echo "$CLIENT is skipped: $1"
  exit 77
}

# need <program> <Debian package>
need() {
  command -v "$1" >/dev/null 2>&1 || skip "there is no $1 (Debian: $2)"
}

need_node() {
  command -v npm >/dev/null 2>&1 || skip "there is no npm (Node.js 26, from nodejs.org)"
}

# install <list> <command>...: runs the command in an empty $INSTALLED, unless it holds what the list asks for.
install() {
  local list="$1"
  shift
  # Another check may be installing the same client.
  mkdir -p "${INSTALLED%/*}"
  exec 9>"$INSTALLED.lock"
  flock 9
  if ! cmp --silent "$list" "$INSTALLED/.installed"; then
    rm -rf "$INSTALLED"
    mkdir -p "$INSTALLED"
    cp "$list" "$INSTALLED/"
    "$@" >"$INSTALLED/log" 2>&1 || skip "it could not be installed; see $INSTALLED/log"
    cp "$list" "$INSTALLED/.installed"
  fi
  exec 9>&-
  # For callers that wait for the client, so that their bound does not include the installation.
  if [ -n "${INSTALL_ONLY:-}" ]; then exit 0; fi
}

# run_python <program>: with the packages of requirements.txt, from the Python Package Index.
run_python() {
  need python3 python3
  python3 -m pip --version >/dev/null 2>&1 || skip "there is no pip (Debian: python3-pip)"
  install requirements.txt \
    python3 -m pip install --disable-pip-version-check --no-compile --target "$INSTALLED" -r requirements.txt
  PYTHONPATH="$INSTALLED" exec python3 "$1"
}

# run_node <program>: with the packages of package.json, from npm.
run_node() {
  need_node
  install package.json \
    npm --prefix "$INSTALLED" install --ignore-scripts --no-audit --no-fund --no-package-lock
  cmp --silent "$1" "$INSTALLED/$1" || cp "$1" "$INSTALLED/"
  exec node "$INSTALLED/$1"
}
