package api

import "time"

// Codes of conditions. An alert rule names one as its event.
const (
	EventQuorumLost          = "quorum_lost"
	EventNodeDown            = "node_down"
	EventVMDown              = "vm_down"
	EventPoolFilling         = "pool_filling"
	EventPoolFull            = "pool_full"
	EventPoolUnavailable     = "pool_unavailable"
	EventCertificateExpiring = "certificate_expiring"
	EventCertificateFailed   = "certificate_failed"
	EventJobFailed           = "job_failed"
	EventBackupFailed        = "backup_failed"
	EventBackupOverdue       = "backup_overdue"
	EventBackupPolicyIdle    = "backup_policy_idle"
	EventBackupsEnded        = "backups_ended"
	EventBackupAnomaly       = "backup_anomaly"
	EventCopiesHeld          = "copies_held"
	EventBackupStoreUnsafe   = "backup_store_unsafe"
	EventBudgetReached       = "budget_reached"
	EventQuotaExceeded       = "quota_exceeded"
	EventLicenseExpiring     = "license_expiring"
	EventLicenseExceeded     = "license_exceeded"
	EventRPOMissed           = "rpo_missed"
	EventFailoverFailed      = "failover_failed"
	EventRecoveryNotReady    = "recovery_not_ready"
	EventRegionUnreachable   = "region_unreachable"
	EventWritesFailing       = "writes_failing"
	EventNodeUnhealthy       = "node_unhealthy"
	EventHostMemoryLow       = "host_memory_low"
	EventDiskFailing         = "disk_failing"
	EventStorageDegraded     = "storage_degraded"
	EventCephUnhealthy       = "ceph_unhealthy"
	EventLinkDegraded        = "link_degraded"
	EventRootFilesystemFull  = "root_filesystem_full"
	EventAuditLogFilling     = "audit_log_filling"
	EventClockWrong          = "clock_wrong"
	EventFailoverDisabled    = "failover_disabled"
	EventHANotReady          = "ha_not_ready"
	EventBMCFailed           = "bmc_failed"
	EventVolumeLost          = "volume_lost"
	EventImportIncomplete    = "import_incomplete"
	EventForwardFailed       = "forward_failed"
	EventAPIAddressFailed    = "api_address_failed"
	EventOverlayBroken       = "overlay_broken"
	EventClusterLinkDown     = "cluster_link_down"
	EventBalancingBlocked    = "balancing_blocked"
	EventBridgeMissing       = "bridge_missing"
	EventFirewallUnavailable = "firewall_unavailable"
	EventDNSNotServed        = "dns_not_served"
	EventDNSSecondaryLag     = "dns_secondary_lag"
	EventDNSTargetMissing    = "dns_target_missing"
	EventDNSSECExpiring      = "dnssec_expiring"
	EventSnapshotOverdue     = "snapshot_overdue"
	EventJobOverdue          = "job_overdue"
	EventHostConfigFailed    = "host_config_failed"
	EventHostConfigDrifted   = "host_config_drifted"
	EventUpdateFailed        = "update_failed"
	EventReceiverFailed      = "receiver_failed"
	EventRouteMisconfigured  = "route_misconfigured"
	EventPluginFailed        = "plugin_failed"
	EventSecretHookFailed    = "secret_hook_failed"
	EventSecretUnavailable   = "secret_unavailable"
	EventIntegrationFailed   = "integration_failed"
	EventOwnerMissing        = "owner_missing"
	EventRunbookFailing      = "runbook_failing"
	EventVulnerable          = "vulnerable"
	EventVulnFeedFailing     = "vuln_feed_failing"
	EventCatalogFailing      = "catalog_failing"
	EventAppWithdrawn        = "app_withdrawn"
	EventStandbyFailing      = "standby_failing"
	EventStandbyBlocked      = "standby_blocked"
	EventWritesLeftBehind    = "writes_left_behind"
	EventAppFailing          = "app_failing"
	EventVMsFailedOver       = "vms_failed_over"
	EventVMNotMigratable     = "vm_not_migratable"
	EventComplianceViolated  = "compliance_violated"
	EventImageMissing        = "image_missing"
	EventImageOnOneNode      = "image_on_one_node"
	EventServicePanicked     = "service_panicked"
	EventAuditLogDamaged     = "audit_log_damaged"
	EventBackupStoreFilling  = "backup_store_filling"
	EventVolumeUnknown       = "volume_unknown"
	EventVMDisksOutdated     = "vm_disks_outdated"
	EventRestoreUnconfirmed  = "restore_unconfirmed"
	EventDNSKeyInvalid       = "dns_key_invalid"
	EventDSUnchecked         = "dnssec_ds_unchecked"
	EventCopiesOnOneHost     = "copies_on_one_host"
	EventPoolLocked          = "pool_locked"
	EventPoolMountUnsafe     = "pool_mount_unsafe"
	EventLocksNotRevocable   = "locks_not_revocable"
	EventNodeUnmanaged       = "node_unmanaged"
	EventPeerLeaseDegraded   = "peer_lease_degraded"
	EventVMLocksLost         = "vm_locks_lost"
	EventVMWritesRedirected  = "vm_writes_redirected"
	EventVMDisksDrifted      = "vm_disks_drifted"
	EventWatchdogMismatch    = "watchdog_mismatch"
	EventVMNotStopped        = "vm_not_stopped"
	EventAddressMissing      = "address_missing"

	EventSecretRotationFailed = "secret_rotation_failed"
)

// Codes of safeguards that were never configured. They never fail, so they have no alert rule.
const (
	NotSetUpBackups = "backups_not_set_up"
	NotSetUpAlerts  = "alerts_not_set_up"

	NotSetUpAccount  = "account_not_set_up"
	NotSetUpNetwork  = "network_not_set_up"
	NotSetUpStorage  = "storage_not_set_up"
	NotSetUpFailover = "failover_not_set_up"
)

// ConditionCode describes a problem that conditions check for, with its built-in alert rule and its notification.
type ConditionCode struct {
	Code        string
	Severity    string
	Wait        time.Duration // for which the condition must fail before the built-in rule fires
	Since       uint32        // cluster version from which a user's rule may name the code
	Notice      string        // event of the notification that a change of the object causes; empty: only its alert causes one
	Description string
}

// conditionCodes is the one list from which built-in alerts and notifications about conditions are derived.
var conditionCodes = []ConditionCode{
	{EventQuorumLost, SeverityCritical, 30 * time.Second, 2, "", "The cluster has no leader."},
	{EventNodeDown, SeverityCritical, 15 * time.Second, 2, NoticeNodeLost, "A node is unreachable."},
	{EventVMDown, SeverityWarning, 5 * time.Minute, 2, "", "A VM should be running and is not."},
	{EventVMNotStopped, SeverityWarning, time.Minute, 7, "", "A VM should be off, but its guest has not shut down."},
	{EventPoolFilling, SeverityWarning, time.Minute, 2, NoticePoolFilling, "A pool has reached pool_warn_percent."},
	{EventPoolFull, SeverityCritical, 0, 2, NoticePoolFilling, "A pool has reached pool_full_percent."},
	{EventPoolUnavailable, SeverityCritical, 2 * time.Minute, 2, "", "A node cannot use a pool."},
	{EventCertificateExpiring, SeverityWarning, 0, 2, NoticeCertificateEnd, "A certificate was not renewed in time."},
	{EventCertificateFailed, SeverityWarning, 0, 2, "", "An ACME order or the rotation of a service certificate failed."},
	{EventJobFailed, SeverityWarning, 0, 2, NoticeJobFailed, "The last run of a job failed."},
	{EventBackupFailed, SeverityWarning, 0, 2, NoticeBackupFailed, "A backup, a restore test or the maintenance of a store failed."},
	{EventBackupOverdue, SeverityWarning, 0, 2, "", "The newest backup of a VM is older than its RPO."},
	{EventBackupPolicyIdle, SeverityWarning, 15 * time.Minute, 3, "", "A backup policy is disabled, or covers no VM."},
	{EventBackupsEnded, SeverityWarning, 15 * time.Minute, 4, "", "A policy used to back up a VM, and none covers it any more."},
	{EventBackupAnomaly, SeverityWarning, 0, 5, "", "A backup looks as if the files of its VM were encrypted."},
	{EventCopiesHeld, SeverityInfo, 24 * time.Hour, 5, "", "The backups and snapshots of a VM are held for an incident."},
	{EventBackupStoreUnsafe, SeverityWarning, time.Minute, 3, "", "The location of a backup store may lose its backups."},
	{EventBudgetReached, SeverityWarning, 0, 2, "", "A month's cost or its forecast has reached a threshold of a budget."},
	{EventLicenseExpiring, SeverityWarning, 0, 2, "", "A license expires within 30 days, or has expired."},
	{EventLicenseExceeded, SeverityWarning, time.Minute, 2, "", "VMs use more of a software license than is owned."},
	{EventRPOMissed, SeverityWarning, 30 * time.Second, 2, "", "The newest recovery point of a plan is older than its RPO."},
	{EventFailoverFailed, SeverityCritical, 0, 2, "", "The last failover or test of a recovery plan failed."},
	{EventRecoveryNotReady, SeverityWarning, time.Minute, 2, "",
		"A recovery plan is unconfirmed, or its VMs would not start in a failover."},
	{EventRegionUnreachable, SeverityWarning, time.Minute, 2, "", "Another region is unreachable."},
	{EventWritesFailing, SeverityCritical, 10 * time.Second, 3, "", "A node cannot write to its data directory."},
	{EventNodeUnhealthy, SeverityWarning, 2 * time.Minute, 3, "", "A node is reachable, but it or its hypervisor does not work."},
	{EventHostMemoryLow, SeverityWarning, 5 * time.Minute, 3, "", "A host uses 95% of its memory."},
	{EventRootFilesystemFull, SeverityWarning, time.Minute, 3, "", "The root file system of a host is 90% full."},
	{EventAuditLogFilling, SeverityWarning, 15 * time.Minute, 3, "", "The audit log will fill the disk of a node within 30 days."},
	{EventClockWrong, SeverityWarning, time.Minute, 3, "",
		"The clock of a host differs from the other clocks, or from the cluster's time."},
	{EventFailoverDisabled, SeverityWarning, 15 * time.Minute, 3, "", "HA failover is disabled."},
	{EventHANotReady, SeverityWarning, 5 * time.Minute, 3, "", "A VM with HA would not restart elsewhere if its node failed."},
	{EventVMNotMigratable, SeverityWarning, 15 * time.Minute, 5, "", "No other node supports the machine type or CPU of a running VM."},
	{EventStandbyFailing, SeverityWarning, time.Minute, 3, "", "The standby of a VM is further behind than its RPO, or cannot be written."},
	{EventStandbyBlocked, SeverityCritical, 0, 3, "", "A VM is down, and does not fail over to its standby without an operator."},
	{EventWritesLeftBehind, SeverityWarning, 0, 3, "", "A VM continues without writes that a former disk or a backup still has."},
	{EventBMCFailed, SeverityWarning, time.Minute, 3, "", "The BMC of a node does not answer."},
	{EventVolumeLost, SeverityCritical, 0, 3, "", "The data of a volume is lost."},
	{EventImportIncomplete, SeverityWarning, 15 * time.Minute, 3, "", "The import of a VM or volume was interrupted."},
	{EventForwardFailed, SeverityWarning, time.Minute, 3, "", "A forward does not lead to its VM."},
	{EventAPIAddressFailed, SeverityWarning, time.Minute, 3, "", "The cluster address is down, or a voter could not take it over."},
	{EventOverlayBroken, SeverityWarning, time.Minute, 3, "", "Two nodes cannot exchange the packets of a network that spans the cluster."},
	{EventDNSNotServed, SeverityCritical, time.Minute, 3, "", "No node serves a DNS zone, or one does not serve its current records."},
	{EventDNSSecondaryLag, SeverityWarning, 5 * time.Minute, 3, "", "A secondary name server does not have the current serial of a zone."},
	{EventDNSSECExpiring, SeverityCritical, time.Minute, 3, "", "The DNSSEC signatures of a zone expire within 14 days, or are not valid."},
	{EventSnapshotOverdue, SeverityWarning, 0, 3, "", "A VM has missed its scheduled snapshots."},
	{EventJobOverdue, SeverityWarning, 0, 3, NoticeJobMissed, "A scheduled job has not succeeded in its expected time."},
	{EventHostConfigFailed, SeverityWarning, 0, 3, NoticeRolloutFailed, "A host configuration or network failed, or was rolled back."},
	{EventHostConfigDrifted, SeverityWarning, 5 * time.Minute, 3, "", "A host differs from its configuration."},
	{EventUpdateFailed, SeverityWarning, 0, 3, "", "A rolling update stopped at a node."},
	{EventReceiverFailed, SeverityWarning, time.Minute, 3, "", "The last message to a receiver failed."},
	{EventRouteMisconfigured, SeverityWarning, 5 * time.Minute, 3, "", "An alert route names a severity, rule or event that no alert has."},
	{EventPluginFailed, SeverityWarning, time.Minute, 3, "", "A plugin does not work on a node."},
	{EventSecretHookFailed, SeverityWarning, 0, 3, "", "The last call or rolling restart of a secret hook failed."},
	{EventSecretUnavailable, SeverityWarning, time.Minute, 4, "", "A secret store lacks a value that an object needs."},
	{EventIntegrationFailed, SeverityWarning, 5 * time.Minute, 3, "",
		"The last call to a secret store, identity provider, exporter or audit stream failed."},
	{EventOwnerMissing, SeverityWarning, 0, 3, "", "An object has suspended work, because its owner is gone or was demoted."},
	{EventRunbookFailing, SeverityWarning, time.Minute, 3, "", "A runbook was suspended after failures, or its rule or job does not exist."},
	{EventVulnerable, SeverityWarning, 0, 3, "", "The vulnerability score of a VM or host is above its limit."},
	{EventVulnFeedFailing, SeverityWarning, 5 * time.Minute, 3, "", "The vulnerability feed is out of date, or cannot be updated."},
	{EventCatalogFailing, SeverityWarning, 5 * time.Minute, 3, "", "The index of a catalog is expired or untrusted, or cannot be updated."},
	{EventAppWithdrawn, SeverityWarning, 0, 3, "", "The installed version of an app was withdrawn."},
	{EventAppFailing, SeverityWarning, time.Minute, 3, "", "The upgrade of an app was aborted, or one of its VMs or volumes is missing."},
	{EventImageMissing, SeverityWarning, 15 * time.Minute, 4, "", "No node has the file of an image that cannot be downloaded."},
	{EventImageOnOneNode, SeverityWarning, 15 * time.Minute, 5, "", "An image that cannot be downloaded would be lost with one node."},
	{EventBridgeMissing, SeverityWarning, 15 * time.Minute, 4, "", "A node lacks the bridge of a network, so VMs have no uplink there."},
	{EventClusterLinkDown, SeverityWarning, time.Minute, 4, "", "The primary or the fallback link of a node does not work."},
	{EventBalancingBlocked, SeverityInfo, 15 * time.Minute, 4, "", "Automatic balancing lacks metrics, or cannot relieve a node."},
	{EventFirewallUnavailable, SeverityCritical, time.Minute, 4, "", "The node of a VM cannot apply its firewall."},
	{EventVMsFailedOver, SeverityWarning, 0, 4, "", "A node was lost, and its VMs were restarted elsewhere or are still down."},
	{EventComplianceViolated, SeverityInfo, 15 * time.Minute, 4, "", "VMs violate a compliance rule."},
	{EventDiskFailing, SeverityWarning, 0, 4, "", "A disk of a host reports errors, or is worn out."},
	{EventStorageDegraded, SeverityCritical, time.Minute, 4, "", "A RAID array, ZFS pool or multipath device has lost redundancy."},
	{EventCephUnhealthy, SeverityWarning, 5 * time.Minute, 5, "", "The Ceph cluster of a pool reports a warning or an error."},
	{EventLinkDegraded, SeverityWarning, time.Minute, 4, "", "A network bond of a host has lost a port."},
	{EventServicePanicked, SeverityWarning, 0, 4, "", "A service of a node has hit an internal error since its agent started."},
	{EventAuditLogDamaged, SeverityWarning, 0, 4, "", "The audit log of a node is damaged, or lacks records."},
	{EventBackupStoreFilling, SeverityWarning, time.Minute, 4, "", "The file system of a backup store is nearly full."},
	{EventVolumeUnknown, SeverityWarning, time.Minute, 4, "", "A pool holds a volume that the cluster does not know."},
	{EventVMDisksOutdated, SeverityCritical, 0, 4, "", "A VM waits, because it last ran on other disks than the restored cluster knows."},
	{EventRestoreUnconfirmed, SeverityCritical, 0, 4, "", "The VMs of a restored cluster wait, because a host may have newer disks."},
	{EventQuotaExceeded, SeverityInfo, 15 * time.Minute, 4, "", "A tenant uses more than its quota, e.g. because that was lowered."},
	{EventDNSTargetMissing, SeverityWarning, 15 * time.Minute, 4, "", "A DNS record points to a name that a hosted zone does not have."},
	{EventDNSKeyInvalid, SeverityWarning, time.Minute, 4, "", "The secret of a TSIG key does not contain a key."},
	{EventDSUnchecked, SeverityWarning, 0, 4, "", "The cluster was restored, so the DS record of a zone may belong to a lost key."},
	{EventCopiesOnOneHost, SeverityWarning, 15 * time.Minute, 4, "", "The disks of a VM and all of its backups are on one host."},
	{EventPoolLocked, SeverityCritical, time.Minute, 4, "", "A SAN pool cannot create, extend or release volumes."},
	{EventPoolMountUnsafe, SeverityWarning, time.Minute, 6, "", "A node has mounted a shared pool in a way that can corrupt disks."},
	{EventLocksNotRevocable, SeverityWarning, 5 * time.Minute, 6, "", "A pool is set to revoke locks, but a failover would wait for them."},
	{EventNodeUnmanaged, SeverityCritical, 0, 6, "", "A node's agent is away. Its VMs keep running, but cannot be managed."},
	{EventPeerLeaseDegraded, SeverityWarning, 5 * time.Minute, 6, "", "Peer leases are on, but a node does not take full part in them."},
	{EventSecretRotationFailed, SeverityWarning, 0, 6, "", "A scheduled rotation failed, so the secret keeps its old value."},
	{EventVMLocksLost, SeverityCritical, 0, 6, "", "An NFS server has dropped the locks of a VM, which cannot use its disks any more."},
	{EventVMWritesRedirected, SeverityCritical, 0, 6, "", "A VM has written to a file other than its volume, outside debvisor."},
	{EventVMDisksDrifted, SeverityWarning, 5 * time.Minute, 6, "", "A disk of a VM was resized, attached or detached outside debvisor."},
	{EventWatchdogMismatch, SeverityWarning, time.Minute, 6, "", "The watchdog of a host does not work as its configuration says."},
	{EventAddressMissing, SeverityWarning, time.Minute, 6, "", "A host does not have the address that its node advertises."},
}

// LookupConditionCode returns the zero value for an unknown code.
func LookupConditionCode(code string) ConditionCode {
	for _, c := range conditionCodes {
		if c.Code == code {
			return c
		}
	}
	return ConditionCode{}
}

// ConditionOfNotice is the code of the condition that an event of a notification reports; empty: it reports none.
func ConditionOfNotice(event string) string {
	for _, c := range conditionCodes {
		if c.Notice == event {
			return c.Code
		}
	}
	return ""
}
