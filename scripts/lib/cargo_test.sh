# shellcheck shell=bash
# Sourced, after environment.sh, by the checks that select Rust tests by their names.

# cargo_test <argument>...: `cargo test`, which by itself passes if a rename has left it no test.
cargo_test() {
  local output status=0 summaries
  output="$(mktemp)"
  (set -o pipefail && cargo test "$@" | tee "$output") || status=$?
  summaries="$(grep -cE '^test result: .* [1-9][0-9]* passed' "$output")" || true
  rm "$output"
  [ "$status" -eq 0 ] || return "$status"
  [ "$summaries" -gt 0 ] || fail "no test has run: cargo test $*"
}
