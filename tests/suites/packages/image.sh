# shellcheck shell=bash
# Builds the image without Docker and without a registry, on a Debian of its own. Source it after lib.sh.

BUILDAH=(buildah --root "$WORK/images" --runroot "$WORK/images-run" --storage-driver vfs)

# make_debian RELEASE FOLDER: installs a minimal Debian.
make_debian() {
    [ -e /usr/share/keyrings/debian-archive-keyring.gpg ] || install_package debian-archive-keyring
    quietly unshare --mount mmdebstrap --variant=apt --include=passwd --dpkgopt=force-unsafe-io "$1" "$2"
}

# make_image FOLDER: builds localhost/tinykv from the Dockerfile's release of Debian, and the server in this folder.
make_image() {
    local container release
    release=$(sed -n 's/^ARG BASE=debian:\(.*\)-slim$/\1/p' "$ROOT/packaging/Dockerfile")
    make_debian "$release" "$WORK/base"
    container=$("${BUILDAH[@]}" from scratch)
    quietly "${BUILDAH[@]}" add "$container" "$WORK/base" /
    quietly "${BUILDAH[@]}" commit --rm "$container" localhost/base
    quietly "${BUILDAH[@]}" build --isolation chroot --pull-never --build-arg BASE=localhost/base \
        --build-context "server=$1" -f "$ROOT/packaging/Dockerfile" -t localhost/tinykv "$ROOT"
}
