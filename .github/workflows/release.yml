# Passes actionlint, but has not yet run on GitHub.
# CONTRIBUTING.md says what the runner needs.
name: release
on:
  push:
    tags: ["v*"]
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  release:
    runs-on: [self-hosted, linux]
    # The default of six hours is too short for a cold run on two slow cores.
    timeout-minutes: 720
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: .ci/release
      - run: PATH="$HOME/.cache/sextant/peers/usr/bin:$PATH" cargo xtask dist --out target/dist
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/dist
