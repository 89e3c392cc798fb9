#!/bin/bash
# stock-storage-root.sh OUT: adds two NVMe disks to the host of stock-network-root.sh. The second reports degraded reliability.
set -euo pipefail

truncate --size=256M "$1/nvme.raw"
for disk in good:0 bad:4; do
  printf '%s\n' -drive "file=nvme.raw,format=raw,if=none,snapshot=on,id=${disk%:*}" \
    -device "nvme,drive=${disk%:*},serial=${disk%:*},smart_critical_warning=${disk#*:}"
done >"$1/devices"
