package cmdline

import "github.com/debvisor/debvisor/api"

// These repairs are one API request each, so the panel shows a button. Those that give up data or need a person's confirmation
// have no request on purpose. Names of objects need no escaping in a path or in JSON.

func (c Command) request(label, method, path, body string) Command {
	c.Request = api.AdviceAction{Label: label, Method: method, Path: "/v1/" + path, Body: body}
	return c
}

func (c Command) maintain(label, store, body string) Command {
	return c.request(label, "POST", "backup_stores/"+store+"/maintain", body)
}

// RenewACMECertificate orders a certificate again.
func RenewACMECertificate(name string) Command {
	return New("acme-cert renew %s", name).request("Renew", "POST", "acme_certificates/"+name+"/renew", "")
}

// TestReceiver sends a test message.
func TestReceiver(name string) Command {
	return New("alert test %s", name).request("Send test message", "POST", "receivers/"+name+"/test", "")
}

// CopyBackup copies a backup to another store.
func CopyBackup(name, store string) Command {
	return New("backup copy %s --to %s", name, store).request("Copy backup", "POST", "backups/"+name+"/copy", `{"store":"`+store+`"}`)
}

// CreateBackup backs up a VM.
func CreateBackup(vm, store string) Command {
	return New("backup create %s --store %s", vm, store).request("Back up now", "POST", "vms/"+vm+"/backup", `{"store":"`+store+`"}`)
}

// TestBackup runs a restore test.
func TestBackup(name string) Command {
	return New("backup test %s", name).request("Test restore", "POST", "backups/"+name+"/test", "")
}

// EnableBackupPolicy enables a disabled policy.
func EnableBackupPolicy(name string) Command {
	return New("backup-policy set %s --disabled=false", name).
		request("Enable policy", "PATCH", "backup_policies/"+name, `{"disabled":false}`)
}

// CheckStore checks the access to a backup store.
func CheckStore(name string) Command {
	return New("backup-store check %s", name).maintain("Check store", name, `{}`)
}

// CollectGarbage frees the unused space of a backup store.
func CollectGarbage(name string) Command {
	return New("backup-store gc %s", name).maintain("Collect garbage", name, `{"gc":true}`)
}

// ScrubStore verifies the data of a backup store.
func ScrubStore(name string) Command {
	return New("backup-store scrub %s", name).maintain("Scrub store", name, `{"scrub":true}`)
}

// EnableFailover turns failover on for the cluster.
func EnableFailover() Command {
	return New("cluster arm").request("Enable failover", "PATCH", "config/"+api.ConfigName, `{"failover_off":null}`)
}

// EnablePeerLeases turns peer leases on for the cluster.
func EnablePeerLeases() Command {
	return New("cluster set --peer-leases").request("Turn on peer leases", "PATCH", "config/"+api.ConfigName, `{"peer_leases":true}`)
}

// SetUpHA sets up fencing on the hosts, and turns peer leases on.
func SetUpHA() Command {
	return New("cluster setup-ha").request("Set up HA", "POST", "cluster/setup-ha", `{}`)
}

// ResumeCluster ends a cluster shutdown.
func ResumeCluster() Command {
	return New("cluster resume").request("Resume cluster", "POST", "cluster/resume", "")
}

// PromoteHostConfig resumes a rollout.
func PromoteHostConfig(name string) Command {
	return New("host-config promote %s", name).request("Resume rollout", "POST", "host_configs/"+name+"/promote", "")
}

// ExecuteJob runs a job now.
func ExecuteJob(name string) Command {
	return New("job execute %s", name).request("Run now", "POST", "jobs/"+name+"/execute", "")
}

// CheckBMC reads a node's power state.
func CheckBMC(node string) Command {
	return New("node power %s", node).request("Check BMC", "POST", "nodes/"+node+"/power/status", "")
}

// RenewNode renews a node's certificate.
func RenewNode(name string) Command {
	return New("node renew %s", name).request("Renew", "POST", "nodes/"+name+"/renew", "")
}

// TakeOwnership makes the caller the owner of an object.
func TakeOwnership(kind, name string) Command {
	return New("owner take %s/%s", kind, name).request("Take ownership", "POST", "owners/"+kind+"/"+name, "")
}

// ReloadPlugin restarts a plugin.
func ReloadPlugin(name string) Command {
	return New("plugin reload %s", name).request("Reload plugin", "POST", "plugins/"+name+"/reload", "")
}

// SyncReplication replicates a recovery plan now.
func SyncReplication(name string) Command {
	return New("replication sync %s", name).request("Sync now", "POST", "recovery_plans/"+name+"/sync", "")
}

// RenewServiceCertificate issues a certificate again.
func RenewServiceCertificate(name string) Command {
	return New("service-cert renew %s", name).request("Renew", "POST", "service_certificates/"+name+"/renew", "")
}

// SyncStandby updates a VM's standby now.
func SyncStandby(vm string) Command {
	return New("standby sync %s", vm).request("Sync now", "POST", "vms/"+vm+"/standby/sync", "")
}

// EjectCDROM empties a drive of a VM. It has no request, because that would have to replace all drives.
func EjectCDROM(vm, drive string) Command { return New("vm cdrom eject %s --drive %s", vm, drive) }

// ResumeVM resumes a paused or sleeping VM.
func ResumeVM(name string) Command {
	return New("vm resume %s", name).request("Resume", "POST", "vms/"+name+"/resume", "")
}

// AddStandby gives a VM a standby with an RPO of one minute.
func AddStandby(vm string) Command {
	return New("vm set %s --standby-rpo 1m", vm).request("Add standby", "PATCH", "vms/"+vm, `{"standby":{"rpo_ns":60000000000}}`)
}

// Unpin lets a VM run on any node.
func Unpin(vm string) Command {
	return New("vm set %s --node %s", vm, "").request("Unpin and start", "PATCH", "vms/"+vm, `{"placement":{"node":null}}`)
}

// StartVM starts a VM.
func StartVM(name string) Command {
	return New("vm start %s", name).request("Start", "POST", "vms/"+name+"/start", "")
}

// UpdateVulnFeed downloads the vulnerability feed.
func UpdateVulnFeed() Command {
	return New("vuln feed update").request("Update feed", "POST", "vuln-feed/update", `{}`)
}
