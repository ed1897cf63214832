# Passes actionlint, but has not yet run on GitHub.
name: check
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
jobs:
  check:
    runs-on: ubuntu-latest
    container: rust:1.100-bookworm
    # Two jobs, because a runner's 14 GB of disk barely hold the programs of the first beside the builds of the second.
    strategy:
      matrix:
        part: [sources, code]
    timeout-minutes: 150
    env:
      SEXTANT_CI_CACHE: /opt/sextant-cache
      # Its archive would not fit beside it.
      CARGO_TARGET_DIR: /opt/sextant-target
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: rustup component add clippy rustfmt && git config --global --add safe.directory '*'
      - uses: actions/cache@v4
        with:
          path: |
            /usr/local/cargo/registry
            /opt/sextant-cache
          key: check-${{ matrix.part }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.ci/*') }}
          restore-keys: check-${{ matrix.part }}-
      - if: matrix.part == 'sources'
        run: .ci/run lint ui manual
      - if: matrix.part == 'code'
        run: .ci/run --list | grep -vxE 'lint|ui|manual' | xargs .ci/run
