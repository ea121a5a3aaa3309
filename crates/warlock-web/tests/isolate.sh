#!/usr/bin/env bash
# Prepares new network, mount and process namespaces, and runs a command in them. Nothing that the
# command sends or starts gets out. See `isolated` in scripts/web.sh.
set -o errexit -o nounset -o pipefail

mount --types tmpfs tmpfs /run
ip link set lo up
# Chromium offers no WebRTC candidate without a default route.
ip link add outside type bridge
ip address add 192.0.2.1/24 dev outside
ip link add stub type veth peer name stub-end
ip link set stub master outside
for link in outside stub stub-end; do ip link set "$link" up; done
ip route add default via 192.0.2.254
# Chromium aborts its requests when an address comes into use.
for _ in {1..100}; do
    [[ $(ip address) =~ NO-CARRIER|tentative ]] || break
    sleep 0.1
done
# The shell stays as process 1, which collects orphans.
WARLOCK_TEST_ISOLATED=1 "$@" || exit
