# Passes actionlint, but has not yet run on GitHub. docs/internals/releasing.md explains a release.
name: release
on:
  push:
    tags: ["v*"]
  # A rehearsal, which builds the packages and publishes nothing.
  workflow_dispatch:
permissions: {}
concurrency:
  group: release-${{ github.ref }}
jobs:
  build:
    strategy:
      # A finished build is kept, so that only the failed one has to run again.
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # This image decides which glibc the packages need, and supplies the libraries of ours.
    container: rust:1.100-bookworm
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Install the tools, and the latest fixes of what the image ships
        run: apt-get update && apt-get install -y --no-install-recommends dpkg-dev umoci ca-certificates libc6 libgcc-s1
      - name: Let the build read the commit
        run: git config --global --add safe.directory "$PWD"
      - run: cargo xtask dist tar deb oci ${TAG:+--tag "$TAG"}
        env:
          TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: ${{ matrix.runner }}
          path: target/dist
          if-no-files-found: error
          overwrite: true

  publish:
    if: github.event_name == 'push'
    needs: build
    # This runner comes with Rust, skopeo, helm and gh.
    runs-on: ubuntu-24.04
    permissions:
      contents: write # for the release and its files
      packages: write # for the image and the chart
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Compile the task without the token in its environment
        run: cargo xtask publish --help
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          path: target/dist
          merge-multiple: true
      - name: Publish
        run: |
          printenv GH_TOKEN | skopeo login --username "$GITHUB_ACTOR" --password-stdin ghcr.io
          printenv GH_TOKEN | helm registry login --username "$GITHUB_ACTOR" --password-stdin ghcr.io
          cargo xtask publish --tag "$GITHUB_REF_NAME" --registry "ghcr.io/$GITHUB_REPOSITORY_OWNER" --github "$GITHUB_REPOSITORY"
        env:
          GH_TOKEN: ${{ github.token }}
