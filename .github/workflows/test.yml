name: Test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

env:
  # All jobs run daily and on request. A change gets only those of .ci/run.
  FULL: ${{ github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}
  # These runners reach Hex, GitHub and the container registries, so a skip hides a failure.
  FERRIC_TEST_REQUIRED: adapters advisories phoenix

jobs:
  plan:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
      full: ${{ env.FULL }}
    steps:
      - uses: actions/checkout@v5
      - id: list
        run: |
          jobs="default ci"
          if [ "$FULL" = true ]; then jobs="$(scripts/test --jobs) fresh-seeds"; fi
          echo "jobs=$(jq -cn --arg jobs "$jobs" '[$jobs | splits("[ \n]")]')" >>"$GITHUB_OUTPUT"

  test:
    name: ${{ matrix.job }}
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(needs.plan.outputs.jobs) }}
    runs-on: ubuntu-latest
    # GitHub's maximum. A step's own limit should end a hang, because that names the step.
    timeout-minutes: 360
    container:
      # Debian 12 is the system that scripts/lib/setup installs packages on.
      image: rust:1.100-bookworm
      # Several jobs need loop devices, network namespaces and control groups.
      options: --privileged --init --cgroupns private
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build earlier releases.
          fetch-depth: 0
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # Only what Cargo has built: results and installed tools must not come from another run.
      - uses: actions/cache@v5
        with:
          path: |
            /usr/local/cargo/registry/cache
            /usr/local/cargo/registry/index
            target/*/build
          key: cargo-${{ matrix.job }}-${{ hashFiles('Cargo.*', '.github/workflows/test.yml') }}
      - uses: actions/cache@v5
        with:
          path: target/releases
          key: releases-${{ matrix.job }}-${{ hashFiles('scripts/lib/releases') }}
      - name: Check out the libraries that scripts/check search-clients lists
        if: matrix.job == 'search'
        run: |
          sources="$RUNNER_TEMP/search"
          scripts/check search-clients --help | awk '/^  [a-z]/ && $3 ~ /^[a-z-]+\// { print $2, $3, $4 }' |
            while read -r folder repository revision; do
              git clone --quiet --filter=blob:none "https://github.com/$repository" "$sources/$folder"
              git -C "$sources/$folder" checkout --quiet "$revision"
            done
          scripts/lib/setup python3-venv
          echo "FERRIC_SEARCH_SOURCES=$sources" >>"$GITHUB_ENV"
      - run: scripts/lib/delegate-controllers
      - run: scripts/test --job "$JOB"
        env:
          JOB: ${{ matrix.job }}
      - name: Keep our own crates, which every commit rebuilds, out of the cache
        run: rm -rf target/*/build/ferric-*
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: results-${{ matrix.job }}
          overwrite: true
          path: |
            target/test/commits
            target/test/*.log

  # The verdict on the commit, which does not depend on fresh-seeds.
  status:
    needs: [plan, test]
    if: ${{ !cancelled() && needs.plan.outputs.full == 'true' }}
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with:
          pattern: results-*
          path: target/jobs
      # These two jobs come last, because others repeat their steps setup and build.
      - run: |
          mkdir -p target/test
          for job in target/jobs/*/commits target/jobs/results-ci/commits \
            target/jobs/results-default/commits; do
            cp -r "$job" target/test
          done
          scripts/test --status
