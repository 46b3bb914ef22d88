#!/usr/bin/env bash
# boot.sh ROOT PACKAGES: boots systemd in the folder ROOT, where it runs operator.sh and powers off. Needs namespaces of its own.
set -euo pipefail
root=$1

cp -R "$2" "$root/packages"
cp "$(dirname "$0")/operator.sh" "$root"
cat >"$root/etc/systemd/system/operator.service" <<END
[Unit]
Wants=dbus.service
SuccessAction=exit
FailureAction=exit
[Service]
ExecStart=/operator.sh
StandardOutput=file:/operator.log
END

# systemd arranges the control group in which it starts, so it gets a new one below the present one.
present=()
while read -r type folder; do
    case $type:$folder in
    cgroup2:*) present+=("$folder$(sed -n 's/^0:://p' /proc/self/cgroup)") ;;
    */systemd) present+=("$folder$(sed -n 's/.*:name=systemd://p' /proc/self/cgroup)") ;;
    esac
done < <(findmnt -rnt cgroup,cgroup2 -o FSTYPE,TARGET)
groups=("${present[@]/%//tinykv-$SRANDOM}")
mkdir "${groups[@]}"
trap 'find "${groups[@]}" -type d -delete || true' EXIT

mount -t tmpfs tmpfs /run
(
    for group in "${groups[@]}"; do
        echo 0 >"$group/cgroup.procs"
    done
    exec timeout -k 10 300 systemd-nspawn --directory "$root" --register=no --keep-unit --private-network --link-journal=no \
        --resolv-conf=off --boot -- --unit=operator.service
) >"$root.log" 2>&1 || tail -20 "$root.log"
cat "$root/operator.log"
[ -e "$root/passed" ]
