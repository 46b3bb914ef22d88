#!/usr/bin/env bash
# Everything in packaging/: the package and the archive on a fresh Debian under systemd, the image, compose and Kubernetes. Needs root.
#
#   packages.sh [PART...]   of lint, system, containers; default: all
# shellcheck source=tests/suites/lib.sh
. "$(dirname "$0")/lib.sh"

TINYKV_BIN=$(realpath "$TINYKV_BIN")
cd "$ROOT"
HERE=tests/suites/packages
TOOLS=$CACHE/packages-python/bin

# quietly COMMAND...: shows its output only if it fails.
quietly() {
    local output
    output=$("$@" 2>&1) || { tail -40 <<<"$output" >&2; fail "$*"; }
}

# isolated COMMAND...: its processes, mounts and network end with it.
isolated() {
    timeout -s KILL 600 unshare --net --mount --pid --fork --kill-child --mount-proc "$@" </dev/null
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

install_tools() {
    echo 'APT::Install-Recommends "false";' >"$WORK/apt.conf"
    local tool
    for tool in python3 shellcheck lintian mmdebstrap buildah zsh fish objdump:binutils ip:iproute2 bwrap:bubblewrap \
        systemd-nspawn:systemd-container; do
        APT_CONFIG=$WORK/apt.conf need "${tool%:*}" "${tool#*:}"
    done
    if [ ! -x "$TOOLS/pip" ]; then
        python3 -c 'import ensurepip' 2>/dev/null || quietly install_package python3-venv
        python3 -m venv "${TOOLS%/bin}"
    fi
    quietly "$TOOLS/pip" install -r "$HERE/requirements.txt"
}

# Two revisions of the package, and the unpacked archive.
make_packages() {
    mkdir "$WORK/archive"
    quietly packaging/build --binary "$TINYKV_BIN" --out "$WORK/packages" --revision 1
    quietly packaging/build --binary "$TINYKV_BIN" --out "$WORK/packages" --revision 2
    tar -xf "$WORK"/packages/*.tar.gz -C "$WORK/archive" --strip-components=1
}

make_debian() {
    [ -e /usr/share/keyrings/debian-archive-keyring.gpg ] || quietly install_package debian-archive-keyring
    quietly unshare --mount mmdebstrap --variant=apt --include=passwd --dpkgopt=force-unsafe-io "$RELEASE" "$WORK/debian"
}

# lists_all WHAT: the input must name every directive.
lists_all() {
    local missing
    missing=$(grep -vxFf <(tr -cs 'a-z0-9-' '\n' | sed 's/^--//') "$WORK/directives") || return 0
    fail "$1 lacks: $missing"
}

lint() {
    local share=$WORK/archive/share
    shellcheck -x packaging/build packaging/container/* packaging/debian/p* "$HERE.sh" "$HERE"/*.sh
    quietly "$TOOLS/ruff" check --no-cache packaging "$HERE"
    quietly "$TOOLS/check-jsonschema" --builtin-schema vendor.compose-spec packaging/compose.yaml
    quietly "$TOOLS/kubernetes-validate" --strict packaging/kubernetes.yaml
    quietly lintian --allow-root --fail-on error,warning --suppress-tags-from-file "$HERE/lintian.left-out" "$WORK"/packages/*-2_*.deb
    (cd "$WORK/packages" && sha256sum --quiet --check SHA256SUMS)
    { packaging/build --binary /bin/true 2>&1 || true; } | holds "give a tinykv-server" || fail "another program is packed"

    "$TINYKV_BIN" --help | sed -n 's/^  --\([^ ]*\).*/\1/p' >"$WORK/directives"
    holds '^port$' <"$WORK/directives" || fail "--help lists no directives"
    man -l "$share/man/man1/tinykv-server.1.gz" | lists_all "the man page"
    bash -c '. "$0"; _tinykv_server tinykv-server -- tinykv-server; echo "${COMPREPLY[@]}"' \
        "$share/bash-completion/completions/tinykv-server" | lists_all "bash's completion"
    HOME=$WORK fish --no-config -c "source $share/fish/vendor_completions.d/tinykv-server.fish; complete -C 'tinykv-server --'" |
        lists_all "fish's completion"
    timeout 60 zsh -f "$HERE/complete.zsh" "$share/zsh/site-functions" | lists_all "zsh's completion"
}

system() {
    cp -a "$WORK/debian" "$WORK/machine"
    quietly unshare --mount --pid --fork --root="$WORK/machine" --mount-proc \
        sh -c 'apt-get update && apt-get install -y --no-install-recommends systemd dbus ca-certificates logrotate redis-server'
    isolated "$HERE/boot.sh" "$WORK/machine" "$WORK/packages" || fail "the package or the archive: see above"
}

containers() {
    local buildah=(buildah --root "$WORK/images" --runroot "$WORK/images-run" --storage-driver vfs) container
    container=$("${buildah[@]}" from scratch)
    quietly "${buildah[@]}" add "$container" "$WORK/debian" /
    quietly "${buildah[@]}" commit --rm "$container" localhost/base
    quietly "${buildah[@]}" build --isolation chroot --pull-never --build-arg BASE=localhost/base \
        --build-context "server=$WORK/archive/bin" -f packaging/Dockerfile -t localhost/tinykv .
    "${buildah[@]}" inspect --type image localhost/tinykv >"$WORK/image.json"
    container=$("${buildah[@]}" from --pull-never localhost/tinykv)
    IMAGE_FILES=$("${buildah[@]}" mount "$container") IMAGE_JSON=$WORK/image.json \
        isolated "$TOOLS/python" -B -m pytest -q -x --tb=short -p no:cacheprovider --basetemp "$WORK/containers" "$HERE"
}

[ $# -gt 0 ] || set -- lint system containers
for part; do
    [[ $part =~ ^(lint|system|containers)$ ]] || fail "$part: the parts are lint, system and containers"
done
[ "$UID" = 0 ] || fail "run this suite as root"
# The fresh Debian must have the glibc that the server was linked with.
RELEASE=bookworm
dpkg --compare-versions "$(getconf GNU_LIBC_VERSION | cut -d' ' -f2)" le 2.36 || RELEASE=trixie

together install_tools
together make_packages make_debian
together "$@"
echo "not run: the compilation by packaging/build and by the Dockerfile, Docker itself, Kubernetes itself"
