name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: First seed. By default, each run has new seeds.
        required: false

permissions:
  contents: read

jobs:
  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
          # The test of an upgrade builds the last release.
          fetch-depth: 0
      - uses: actions/setup-node@v6
        with:
          node-version: ^26.13.0
          cache: npm
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: npm ci
      - run: npm run test:nightly
      - run: npm run test:separate -- acceptance/upgrade
      - run: .ci/nodes

  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        script: ["tool -- sqlite", "mutants -- --check", "tool -- coverage"]
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: ^26.13.0
          cache: npm
      - run: npm ci
      - run: npm run ${{ matrix.script }}

  sim:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        profile: [default, members, raft, definitions, mistakes]
        shard: [1/4, 2/4, 3/4, 4/4]
        # These have cases that no other profile has.
        include:
          - { profile: stopwatch, shard: 1/20 }
          - { profile: snapshots, shard: 1/20 }
          - { profile: releases, shard: 1/20 }
    env:
      RUNS: 4000
      SEED: ${{ inputs.seed }}
      PROFILE: ${{ matrix.profile }}
      SHARD: ${{ matrix.shard }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: ^26.13.0
          cache: npm
      - run: npm ci
      - run: npm run sim -- --profile "$PROFILE" --seed "${SEED:-$((GITHUB_RUN_NUMBER * RUNS))}" --runs "$RUNS" --shard "$SHARD"
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: sim-failures-${{ matrix.profile }}-${{ strategy.job-index }}
          path: sim-failures
          if-no-files-found: ignore
