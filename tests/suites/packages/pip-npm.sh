# shellcheck shell=bash
# Installing the wheel and the npm package as a user does, but without a registry: a dependency would make these fail.

# pip_install ENVIRONMENT ARGUMENT...: into a new virtual environment. Uses the pip of PYTHON, because a new one takes seconds to install.
pip_install() {
    python3 -m venv --without-pip "$1" &&
        "$PYTHON" -m pip --python "$1" install --no-index --no-cache-dir --disable-pip-version-check "${@:2}"
}

# npm_install PROJECT FILE: into a new project, with an empty cache.
npm_install() {
    mkdir -p "$1" && echo '{}' >"$1/package.json" &&
        (cd "$1" && npm install --save-dev --offline --cache "$1.cache" --engine-strict --no-audit --no-fund --no-update-notifier "$2")
}
