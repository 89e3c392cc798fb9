// Package hostdisk lists the disks of a Linux host, and prepares blank ones. Nodes and the installer share it.
//
//   - [Host.List] returns the whole disks, and [Find] picks one by its serial number.
//   - [Host.Partition] writes a GPT to a blank disk.
//   - [Host.Mirror] joins two partitions in an md RAID 1.
//   - [Host.CreateVolumeGroup] and [Host.CreateThinPool] set LVM up.
//   - [Host.SetUpPool] does all of that for a pool, or creates a ZFS pool.
//   - [Host.Wipe] makes a disk blank. It is the only operation that overwrites data.
//
// A disk is blank if nothing uses it, and its first and last 8 MiB are zero. All signatures that blkid knows are stored there.
//
// After a crash, repeat the same calls with the same owner, which is any unique ID of the job. The GUID of a partition table and
// the UUID of an array are derived from the owner, so each call recognizes its earlier work and keeps the data in it.
//
// The host needs a running udev, lsblk, lvm2 and thin-provisioning-tools, and mdadm for mirrors.
package hostdisk
