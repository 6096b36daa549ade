# shellcheck shell=bash
# Sourced, after environment.sh, by the checks that install the Elixir package with its precompiled
# NIF.
source scripts/lib/ports.sh
source scripts/lib/waiting.sh

FILE_SERVER=""

# build_package <folder> [library]: by default with the library that the Elixir tests use.
build_package() {
  build_quickly
  MIX_ENV="test" mix run --no-start ${2:+--no-compile} scripts/lib/elixir_package.exs \
    "$1" "" "${2:-_build/test/lib/ferricstore/priv/native/libferric_nif.so}"
}

# check_library_archives <folder> <scratch folder>: their notices, symbols and oldest glibc.
check_library_archives() {
  local archive
  for archive in "$1"/libferric_nif-v*.tar.gz; do
    mkdir "$2/${archive##*/}"
    tar -C "$2/${archive##*/}" -xf "$archive"
    "$ROOT/test/install/check-notices" "$2/${archive##*/}"
    "$ROOT/test/install/check-symbols" "$2/${archive##*/}"
    "$ROOT/scripts/check" glibc "$2/${archive##*/}"
  done
}

# unpack_package <folder> <destination>
unpack_package() {
  mkdir -p "$2"
  tar -C "$2" --strip-components 1 -xf "$1"/ferricstore_embedded-*.tar.gz
}

# start_file_server <folder>: on loopback, at FERRIC_NIF_URL.
start_file_server() {
  local port
  port="$(free_port)"
  timeout 2h python3 -m http.server --bind 127.0.0.1 --directory "$1" "$port" >/dev/null 2>&1 &
  FILE_SERVER=$!
  wait_until "the file server listens" is_listening "$port"
  export FERRIC_NIF_URL="http://127.0.0.1:$port"
}

stop_file_server() { [ -z "$FILE_SERVER" ] || kill "$FILE_SERVER"; }
