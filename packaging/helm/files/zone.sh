# shellcheck shell=bash
# Writes the directive `zone`. A pod's own fields do not tell the labels of its machine. It follows api.sh.

api GET "api/v1/nodes/$MACHINE"
zone=$(field metadata ' *topology.kubernetes.io/zone')
[ -n "$zone" ] || fail "Give the machine $MACHINE the label topology.kubernetes.io/zone."
echo "zone $zone" >/etc/tinykv-zone/tinykv.conf
