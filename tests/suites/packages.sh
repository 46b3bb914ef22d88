#!/usr/bin/env bash
# The package and the archive on a fresh Debian under systemd, the wheel and the npm package, the image and compose. Needs root.
#
#   packages.sh [PART...]   of contents, lint, pip-npm, system, containers; default: all
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/packages/image.sh"
. "$(dirname "$0")/packages/pip-npm-checks.sh"

cd "$ROOT"
HERE=tests/suites/packages
TOOLS=$CACHE/packages-python/bin

# isolated COMMAND...: its processes, mounts and network end with it.
isolated() {
    timeout -s KILL 1200 unshare --net --mount --pid --fork --kill-child --mount-proc "$@" </dev/null
}

# together FUNCTION...: runs them side by side, each to its end, and prints their output in order.
together() {
    local step failed=""
    local -A jobs
    for step; do
        "$step" >"$WORK/$step.log" 2>&1 &
        jobs[$step]=$!
    done
    for step; do
        wait "${jobs[$step]}" || failed+=" $step"
        echo "-- $step ($SECONDS s so far)"
        cat "$WORK/$step.log"
    done
    [ -z "$failed" ] || fail "see above:$failed"
}

# install_tools PART
install_tools() {
    local tool tools=()
    case $1 in
        contents) tools=(man:man-db) ;;
        lint) tools=(lintian zsh fish) ;;
        pip-npm) tools=(redis-cli:redis-tools) && need_node ;;
        system) tools=(mmdebstrap systemd-nspawn:systemd-container) ;;
        containers) tools=(mmdebstrap buildah ip:iproute2 bwrap:bubblewrap) ;;
        *) fail "$1: the parts are contents, lint, pip-npm, system and containers" ;;
    esac
    for tool in python3 objdump:binutils "${tools[@]}"; do
        need "${tool%:*}" "${tool#*:}"
    done
    [[ $1 == contents || $1 == system ]] || need_pypi packages-python
}

# The packages, and the unpacked archive. The part `system` also needs an older revision to upgrade from.
make_packages() {
    local kinds=debian,archive
    [[ ${PARTS[*]} != *pip-npm* ]] || kinds+=,wheel,npm
    mkdir "$WORK/archive"
    [[ ${PARTS[*]} != *system* ]] || quietly packaging/build --binary "$TINYKV_BIN" --only debian --out "$WORK/packages" --revision 1
    quietly packaging/build --binary "$TINYKV_BIN" --only "$kinds" --out "$WORK/packages" --revision 2
    tar -xf "$WORK"/packages/tinykv-*.tar.gz -C "$WORK/archive" --strip-components=1
}

# lists_all WHAT: the input must name every directive that --help lists.
lists_all() {
    local missing
    missing=$(grep -vxFf <(tr -cs 'a-z0-9-' '\n' | sed 's/^--//') "$WORK/directives") || return 0
    fail "$1 lacks: $missing"
}

# The checks that need no large tools.
contents() {
    local share=$WORK/archive/share tree
    (cd "$WORK/packages" && sha256sum --quiet --check SHA256SUMS)
    dpkg-deb --extract "$WORK"/packages/*-2_*.deb "$WORK/package"
    for tree in "$WORK/package/usr" "$WORK/archive"; do
        [ "$("$tree/bin/tinykv-server" --version)" = "$("$TINYKV_BIN" --version)" ] || fail "$tree has another server"
        "$tree/bin/tinykv-test-server" --version | holds "^TinyKV test server" || fail "$tree has no test server"
        diff <(cd docs && find . -name '*.md' -o -name '*.svg' -o -name '*.png' | grep -v '^./site/' | sort) \
            <(cd "$tree/share/doc/tinykv/docs" && find . -type f | sort) ||
            fail "$tree has other pages than docs"
    done
    { packaging/build --binary /bin/true --only archive 2>&1 || true; } | holds "give a tinykv-server" || fail "another program is packed"
    man -l "$share/man/man1/tinykv-server.1.gz" | lists_all "the man page"
    bash -c '. "$0"; _tinykv_server tinykv-server -- tinykv-server; echo "${COMPREPLY[@]}"' \
        "$share/bash-completion/completions/tinykv-server" | lists_all "bash's completion"
    echo "the package and the archive hold the server and the manual; the man page and bash's completion name every directive"
}

lint() {
    local share=$WORK/archive/share
    quietly "$TOOLS/check-jsonschema" --builtin-schema vendor.compose-spec packaging/compose.yaml
    quietly lintian --allow-root --fail-on error,warning --suppress-tags-from-file "$HERE/lintian.left-out" "$WORK"/packages/*-2_*.deb
    HOME=$WORK fish --no-config -c "source $share/fish/vendor_completions.d/tinykv-server.fish; complete -C 'tinykv-server --'" |
        lists_all "fish's completion"
    timeout 60 zsh -f "$HERE/complete.zsh" "$share/zsh/site-functions" | lists_all "zsh's completion"
}

system() {
    # It must have the glibc that the server was linked with.
    local release=bookworm
    dpkg --compare-versions "$(getconf GNU_LIBC_VERSION | cut -d' ' -f2)" le 2.36 || release=trixie
    make_debian "$release" "$WORK/machine"
    quietly unshare --mount --pid --fork --root="$WORK/machine" --mount-proc \
        sh -c 'apt-get update && apt-get install -y --no-install-recommends systemd dbus ca-certificates logrotate redis-server'
    isolated "$HERE/boot.sh" "$WORK/machine" "$WORK/packages" || fail "the package or the archive: see above"
}

containers() {
    local container
    # An archive gets this file only when packaging/build compiles.
    python3 packaging/licences.py "$(rustc --print host-tuple)" >"$WORK/archive/share/doc/tinykv/third-party.txt"
    make_image "$WORK/archive"
    "${BUILDAH[@]}" inspect --type image localhost/tinykv >"$WORK/image.json"
    container=$("${BUILDAH[@]}" from --pull-never localhost/tinykv)
    IMAGE_FILES=$("${BUILDAH[@]}" mount "$container") IMAGE_JSON=$WORK/image.json \
        isolated "$TOOLS/python" -B -m pytest -q -x --tb=short -p no:cacheprovider --basetemp "$WORK/containers" "$HERE"
}

PARTS=(contents lint pip-npm system containers)
if short_form "lintian, zsh, fish, compose.yaml, the wheel, the npm package, the installation under systemd, and the image"; then
    PARTS=(contents)
fi
[ $# -eq 0 ] || PARTS=("$@")
[ "$UID" = 0 ] || fail "run this suite as root"
for part in "${PARTS[@]}"; do
    install_tools "$part"
done
begin_tests

"$TINYKV_BIN" --help | sed -n 's/^  --\([^ ]*\).*/\1/p' >"$WORK/directives"
holds '^port$' <"$WORK/directives" || fail "--help lists no directives"

make_packages
together "${PARTS[@]}"
echo "not run: the compilation by packaging/build and by the Dockerfile, and Docker itself"
