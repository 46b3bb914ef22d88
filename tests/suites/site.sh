#!/usr/bin/env bash
# Builds the manual's site in target/site: it has every page, and no broken link. The arguments go to docs/site/build.py.
. "$(dirname "$0")/lib.sh"

need python3 python3
need_conda mdbook mdbook
# begin_tests would build the server, which the site does not need.
[ -z "${INSTALL_ONLY:-}" ] || exit 0

PATH=$CACHE/mdbook/env/bin:$PATH "$ROOT/docs/site/build.py" "$@"
