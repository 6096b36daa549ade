# Sourced by the scripts that build or run FerricStore: what every one of them needs to know about its surroundings.
# Expects nothing; leaves ROOT (the checkout), the working directory there, and an environment in which mix and
# cargo work even when a bare init system or container started us (no HOME, no locale, no PATH to cargo).

ROOT="$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd -P)"
cd "$ROOT"
source scripts/lib/skips.sh

if [ -z "${HOME:-}" ]; then
  # Without the variable, bash looks the user up.
  unset HOME
  HOME=~
  export HOME="${HOME:-/}"
fi

# What the caller's shell may have set for another project would lead mix elsewhere.
unset MIX_ENV MIX_BUILD_PATH MIX_TARGET MIX_EXS

# Elixir insists on UTF-8 file names and output, and Debian's default locale is plain ASCII.
case "$OSTYPE" in
  darwin*) export LC_ALL=en_US.UTF-8 ;;
  *) export LC_ALL=C.UTF-8 ;;
esac
export ELIXIR_ERL_OPTIONS="${ELIXIR_ERL_OPTIONS:-+fnu}"

# rustup installs here without touching the PATH of shells that are already open.
if ! command -v cargo >/dev/null 2>&1; then
  PATH="${CARGO_HOME:-$HOME/.cargo}/bin:$PATH"
  export PATH
fi

# The release that is run: that of the checkout, or the one whose start script HARNESS_SERVER is.
RELEASE="${HARNESS_SERVER:-$ROOT/_build/prod/rel/ferricstore}"
RELEASE="${RELEASE%/bin/ferricstore}"

# build_quickly: for what is built to be tried or tested, by .cargo/quick.toml. It takes about half of the time that
# a release takes, and needs more processor time for a command, most of all in pipelines. What the caller has chosen stays.
build_quickly() {
  if [ -z "${FERRIC_PROFILE:-}${CARGO_PROFILE_RELEASE_LTO:-}" ]; then export FERRIC_PROFILE=quick; fi
}

# build_release: that of the checkout. Even a Mix that finds nothing to do takes seconds, so with
# FERRIC_PROFILE it is asked only when one of the release's inputs has changed.
build_release() {
  local stamp=_build/prod/rel/ferricstore/.built inputs sum=md5sum
  # macOS may lack the one, and BusyBox the other.
  command -v md5sum >/dev/null 2>&1 || sum=cksum
  # Before the build, so that what is saved while it runs counts as a change.
  inputs="$(release_inputs "$sum" | "$sum")"
  if [ -n "${FERRIC_PROFILE:-}" ] && [ "$(cat "$stamp" 2>/dev/null)" = "$inputs" ]; then
    return 0
  fi
  rm -f "$stamp"
  MIX_ENV=prod mix release ferricstore --overwrite --quiet
  echo "$inputs" >"$stamp"
}

# release_inputs <checksum program>: contents, because timestamps can go back.
release_inputs() {
  find mix.exs compilers Cargo.toml Cargo.lock .cargo lib config rel native dashboard/src \
    "${FERRIC_DEPS:-deps}/" -name target -prune -o -type f -exec "$1" {} + | sort
  local variables='FERRIC_(PROFILE|PORTABLE|S3)=|FERRICSTORE_LIBRARY=|CFLAGS=|RUSTFLAGS='
  env | sed -En "/^($variables|CARGO_(BUILD|PROFILE)_)/p" | sort
  cat "$(command -v erl)" "$(command -v elixir)"
  rustc --version 2>&1 || true
}

# otp_release: the major version of the Erlang in the PATH.
otp_release() { erl -noshell -eval 'io:put_chars(erlang:system_info(otp_release)), halt().'; }

# fail <message>: says why on stderr and ends the script.
fail() {
  printf '%s: %s\n' "$(basename "$0")" "$1" >&2
  exit 1
}
