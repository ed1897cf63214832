# shellcheck shell=bash
# Keeps the downloads and builds of other tools in our cache, instead of the home directory.
cache="${SEXTANT_CI_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/sextant}"
export npm_config_cache="$cache/npm" PIP_CACHE_DIR="$cache/pip"
export GOCACHE="$cache/go-build" GOPATH="$cache/go-path" TEST_TELEMETRY_DIR="$cache/go-telemetry"
# CI starts from a fresh clone, so its builds stay here too. They make the next run faster; the first must pass without them.
[ "${CI:-}" != true ] || CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$cache/target}"
CARGO_TARGET_DIR="$(realpath -m "${CARGO_TARGET_DIR:-target}")"
export CARGO_TARGET_DIR
