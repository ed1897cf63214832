# Passes actionlint, but has not yet run on GitHub.
# CONTRIBUTING.md says what the runner needs.
name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      release:
        description: Run .ci/release, from where it last stopped on this commit
        type: boolean
permissions:
  contents: read
concurrency: nightly
jobs:
  nightly:
    runs-on: [self-hosted, linux]
    # The default of six hours is too short for a cold release check on two slow cores.
    timeout-minutes: 720
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - if: ${{ !inputs.release }}
        run: .ci/run --nightly
      - if: ${{ inputs.release }}
        run: .ci/release --resume
