# shellcheck shell=bash
# Sourced, after environment.sh, by the scripts that run the Python programs of test/ and bench/.
# These import `support` from test/support, and a benchmark imports its suite's servers as, for
# example, `migration.servers`.

export PYTHONPATH="$ROOT/test"
