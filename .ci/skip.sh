# shellcheck shell=bash
# How the scripts in this directory select steps, and what they do about a missing prerequisite.

die() { echo "$1" >&2 && exit 1; }

# Usage: skip WHAT REASON
# With CI=true nothing may be skipped, so the script ends.
skip() {
    [ "${CI:-}" != true ] || die "error: $1 $2, and CI=true allows no skipping"
    echo "skipped: $1 $2" | tee -a "${SEXTANT_SKIPPED:-/dev/null}"
}

# Usage: can WHAT PROGRAM...
# Succeeds if all programs are installed, and otherwise skips WHAT.
can() {
    local program
    for program in "${@:2}"; do
        command -v "$program" >/dev/null && continue
        skip "$1" "needs $program"
        return 1
    done
}

# Usage: is_among WORD WORD...
is_among() {
    local other
    for other in "${@:2}"; do [ "$other" != "$1" ] || return 0; done
    return 1
}
