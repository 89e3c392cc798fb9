// Package share mounts the NFS exports and SMB shares of pools and backup stores.
//
// A share is a field of its pool or store. Each node that allows host commands keeps a systemd mount unit for it, in package
// mount. Every node compares the kernel's mount table with the share before it uses the directory. This package has the
// admission rules, the plan notes and the status routes, which ask the nodes through package daemon. See ADR 58.
//
// Package locks describes the mount of every shared directory pool, whoever has mounted it, and gets a failover past the locks that
// a failed host has left there. The conditions and the test of those locks are here too. See ADR 72.
package share
