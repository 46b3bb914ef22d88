#!/bin/bash
# The life of the package and of the archive, as an operator sees it. boot.sh runs it on a fresh Debian.
set -eEuo pipefail
[ "$0" = /operator.sh ] || { echo "this deletes /var/lib/tinykv: run tests/suites/packages.sh instead" >&2; exit 1; }
trap 'echo "FAILED: operator.sh, line $LINENO (${BASH_LINENO[*]})"; cat /said; journalctl -n 20 -u tinykv' ERR
export DEBIAN_FRONTEND=noninteractive
LOG=/var/log/tinykv/tinykv.log

# says PATTERN COMMAND...: whatever its status.
says() {
    "${@:2}" >/said 2>&1 || true
    grep -q -e "$1" /said
}

# soon COMMAND...: waits until it succeeds.
soon() {
    for _ in $(seq 600); do
        "$@" && return
        sleep 0.1
    done
    return 1
}

# apt_says PATTERN ARGUMENTS...: apt must succeed, too.
apt_says() {
    apt-get -y "${@:2}" >/said 2>&1
    grep -q -e "$1" /said
}

pid() {
    systemctl show --property MainPID --value tinykv
}

echo "beside a Redis on its port, the package installs and stays off"
systemctl start redis-server
apt_says "set another port" install /packages/*-1_*.deb
says '^disabled' systemctl is-enabled tinykv
says '^inactive\|^failed' systemctl is-active tinykv
apt_says Purging purge tinykv
systemctl stop redis-server
userdel tinykv

echo "installed, it serves at once, without privileges"
apt_says "Setting up tinykv" install /packages/*-1_*.deb
says OK redis-cli set greeting hello
says '^enabled' systemctl is-enabled tinykv
says '^tinykv' stat -c %U "/proc/$(pid)"
says '^Seccomp:.2' cat "/proc/$(pid)/status"
says '^127.0.0.1' redis-cli config get bind
says denied runuser -u nobody cat /etc/tinykv/tinykv.conf
says denied runuser -u nobody ls /var/lib/tinykv
systemd-analyze verify --man=no tinykv.service
systemd-analyze security --threshold=20 tinykv.service >/said

echo "the hardening allows scripts, SAVE, CONFIG REWRITE and the boot id"
says hello redis-cli eval 'return redis.call("get", KEYS[1])' 1 greeting
says OK redis-cli save
says OK redis-cli config set maxclients 1234
says OK redis-cli config rewrite
nsenter --mount --target "$(pid)" test -r /proc/sys/kernel/random/boot_id

echo "the log is rotated"
before=$(pid)
logrotate --force /etc/logrotate.d/tinykv
soon test -e "$LOG"
[[ -s $LOG.1 && $(pid) == "$before" ]]

echo "a killed server comes back"
kill -KILL "$before"
soon says hello redis-cli get greeting

echo "an upgrade restarts it, and keeps configuration and data"
before=$(pid)
apt_says "Setting up tinykv" install /packages/*-2_*.deb
[ "$(pid)" != "$before" ]
says hello redis-cli get greeting
says 1234 redis-cli config get maxclients
says OK redis-cli config rewrite

echo "a removal stops it, and keeps both"
apt_says "stay until" remove tinykv
says refused redis-cli ping
logrotate --force /etc/logrotate.d/tinykv
apt_says "Setting up tinykv" install /packages/*-2_*.deb
says hello redis-cli get greeting
says 1234 redis-cli config get maxclients

echo "a disabled service stays off"
systemctl --quiet disable --now tinykv
apt_says "Setting up tinykv" install --reinstall /packages/*-2_*.deb
says '^inactive' systemctl is-active tinykv

echo "a purge says what it deletes"
apt_says "Deleting TinyKV's data in /var/lib/tinykv" purge tinykv
find /etc /usr /var/lib /var/log -name '*tinykv*' >/said
[ ! -s /said ]
userdel tinykv

echo "the archive becomes a service, as the manual says"
cd /packages
# shellcheck disable=SC2016 # The backticks are Markdown.
tar -xOf tinykv-*.tar.gz --wildcards '*/installing.md' | sed -n '/^## Any other Linux/,/^## /p' | sed -n '/^```sh/,/^```/{//!p}' >/recipe
bash -e /recipe >/said 2>&1
says OK redis-cli set greeting hello
says OK redis-cli config rewrite
says ^/usr/local/bin/ readlink "/proc/$(pid)/exe"
logrotate --force /etc/logrotate.d/tinykv
touch /passed
