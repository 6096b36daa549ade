# shellcheck shell=bash
# Sourced, after environment.sh, by the checks that select Rust tests by their names.

# cargo_test <argument>...: an optimised `cargo test` that includes slow tests. It fails if a rename
# has left it no test.
cargo_test() {
  local output status=0 summaries
  output="$(mktemp)"
  [[ " $* " == *" -- "* ]] || set -- "$@" --
  (set -o pipefail && cargo test --profile ci "$@" --include-ignored | tee "$output") || status=$?
  summaries="$(grep -cE '^test result: .* [1-9][0-9]* passed' "$output")" || true
  rm "$output"
  [ "$status" -eq 0 ] || return "$status"
  [ "$summaries" -gt 0 ] || fail "no test has run: cargo test $*"
}
