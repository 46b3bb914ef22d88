#!/usr/bin/env bash
# The recipes of README.md and docs, or of the pages that are named, as a new user types them. Each section runs in a folder, network and
# file tree of its own, where ports, addresses and /etc/tinykv are as the text says. docs/design/testing.md explains the marks in the pages.
. "$(dirname "$0")/lib.sh"

need python3 python3
need redis-cli redis-tools
need redis-server redis-server
need openssl openssl
need haproxy haproxy
need curl curl
need ss iproute2
need unshare util-linux
need useradd passwd
need pgrep procps
begin_tests

mkdir "$WORK/recipes"
cd "$ROOT"
shopt -s globstar
[ $# -gt 0 ] || set -- README.md docs/**/*.md
python3 tests/suites/manual/sections.py "$WORK/recipes" "$@"

# follow FOLDER PAGE: does what the section says. Its processes end with its shell, which is the first in their namespace.
follow() {
    mkdir "$1/disk"
    BASH_ENV=$ROOT/tests/suites/manual/reader.sh DISK=$1/disk \
        timeout 60 unshare --net --mount --pid --fork --kill-child --mount-proc bash "$1/$2" </dev/null >"$1/log" 2>&1
}

for section in "$WORK"/recipes/*; do
    page=$(cd "$section" && echo *.md)
    title=$(<"$section/title")
    follow "$section" "$page" || { tail -50 "$section/log" >&2; fail "$page, $title: see above"; }
    echo "$page: $title"
done
