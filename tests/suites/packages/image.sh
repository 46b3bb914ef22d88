# shellcheck shell=bash
# Builds the image without Docker and without a registry, on a Debian of its own. Source it after lib.sh.

BUILDAH=(buildah --root "$WORK/images" --runroot "$WORK/images-run" --storage-driver vfs)

# Installs a minimal Debian in $WORK/debian. It must have the glibc that the server was linked with.
make_debian() {
    local release=bookworm
    dpkg --compare-versions "$(getconf GNU_LIBC_VERSION | cut -d' ' -f2)" le 2.36 || release=trixie
    [ -e /usr/share/keyrings/debian-archive-keyring.gpg ] || install_package debian-archive-keyring
    quietly unshare --mount mmdebstrap --variant=apt --include=passwd --dpkgopt=force-unsafe-io "$release" "$WORK/debian"
}

# make_image FOLDER: builds localhost/tinykv from that Debian and the server in this folder.
make_image() {
    local container
    container=$("${BUILDAH[@]}" from scratch)
    quietly "${BUILDAH[@]}" add "$container" "$WORK/debian" /
    quietly "${BUILDAH[@]}" commit --rm "$container" localhost/base
    quietly "${BUILDAH[@]}" build --isolation chroot --pull-never --build-arg BASE=localhost/base \
        --build-context "server=$1" -f "$ROOT/packaging/Dockerfile" -t localhost/tinykv "$ROOT"
}
