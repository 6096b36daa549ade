# shellcheck shell=bash
# Sourced, after environment.sh, by the scripts that run the Python programs of test/ and bench/.
# These import `support` from test/support, and a benchmark imports its suite's servers as, for
# example, `migration.servers`.

export PYTHONPATH="$ROOT/test"

# use_pytest: installs pytest into the checkout once, and sets PYTEST to the command that runs
# test/scenarios against RELEASE.
use_pytest() {
  local folder="$ROOT/target/pytest"
  [ -d "$folder/pytest" ] || PIP_ROOT_USER_ACTION=ignore \
    python3 -m pip install --quiet --disable-pip-version-check --target "$folder" pytest==8.4.2
  # shellcheck disable=SC2034 # for the caller
  PYTEST=(env "PYTHONPATH=$PYTHONPATH:$folder" "HARNESS_SERVER=$RELEASE/bin/ferricstore"
    PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 python3 -B -m pytest)
}
