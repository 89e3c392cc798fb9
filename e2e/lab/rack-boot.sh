#!/bin/bash
# rack-boot.sh DIR: provides a switch with DHCP, on which 10.0.0.254 serves DIR/www, until the end of standard input.
# It runs as process 1 of new PID, mount and network namespaces.
set -euo pipefail
dir=$1

ip link set lo up
ip link add switch up type bridge
ip address add 10.0.0.254/24 dev switch
for n in 1 2; do
  ip tuntap add host$n mode tap
  ip link set host$n master switch up
done
dnsmasq --conf-file=/dev/null --pid-file= --leasefile-ro --port=0 --interface=switch --dhcp-range=10.0.0.100,10.0.0.199
busybox httpd -h "$dir/www"
touch "$dir/ready"
cat >/dev/null
