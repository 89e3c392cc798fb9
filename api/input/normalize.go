// Package input prepares an object that a user wrote for the log. Normalize rewrites ordinary spellings into the
// stored form, and Check refuses values that are valid but cannot do what the user meant.
//
// Neither runs inside Apply, so both can change between releases without changing how a log replays.
package input

import (
	"cmp"
	"encoding/hex"
	"net"
	"net/netip"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/catalog"
)

// Normalize rewrites an object in place. It only rewrites values that Validate refuses, the line endings of
// user-data, DNS record data and the defaults of a Windows VM, so a stored object passes through unchanged. What it does
// not recognize is left for Validate.
func Normalize(o api.Object) {
	if text := api.DescriptionOf(o); text != nil {
		*text = api.UnixLines(*text)
	}
	switch o := o.(type) {
	case *api.VM:
		normalizeVM(o)
		if s := o.Snapshots; s != nil {
			s.Cron = api.ExpandCron(s.Cron)
		}
	case *api.ComplianceRule:
		lower(&o.Enforce)
		each(o.Require, func(s string) string { return strings.ReplaceAll(strings.ToLower(s), "-", "_") })
	case *api.Volume:
		lower(&o.Format, &o.Clone)
		o.Image = catalog.Canonical(o.Image)
	case *api.Image:
		o.Normalize()
	case *api.DevicePool:
		each(o.Models, strings.ToLower)
		each(o.Addresses, strings.ToLower)
	case *api.Pool:
		normalizePool(o)
	case *api.Network:
		normalizeNetwork(o)
	case *api.HostNetwork:
		normalizeHostNetwork(o)
	case *api.Firewall:
		normalizeFirewall(o)
	case *api.Role:
		for i := range o.Rules {
			r := &o.Rules[i]
			lower(&r.Effect, &r.SecondFactor)
			Networks(r.Addresses)
		}
	case *api.SecretHook:
		normalizeSecretHook(o)
	case *api.User:
		Networks(o.Addresses)
	case *api.Config:
		normalizeConfig(o)
	case *api.Forward:
		o.Address = canonicalAddress(strings.ToLower(o.Address))
		normalizeForwardPorts(o.Ports)
		Networks(o.From)
	case *api.Tenant:
		normalizeTenant(o)
	case *api.AppCatalog:
		o.Keys = distinct(o.Keys, publicKeyLine)
	case *api.DNSZone:
		normalizeDNSZone(o)
	case *api.DNSRecord:
		normalizeDNSRecord(o)
	case *api.BackupStore:
		normalizeStore(o)
	case *api.AlertRule, *api.Receiver, *api.Rotation, *api.Silence, *api.OnCallOverride, *api.MonitoringConfig:
		normalizeAlerting(o)
	case *api.Plugin:
		for i := range o.SHA256 {
			lower(&o.SHA256[i])
		}
	case *api.Job:
		normalizeJob(o)
	case *api.Board:
		lower(&o.Driver)
		o.CA = strings.TrimPrefix(o.CA, api.ByteOrderMark)
	case *api.SecretStore:
		o.CA = strings.TrimPrefix(o.CA, api.ByteOrderMark)
	}
}

func normalizeSecretHook(o *api.SecretHook) {
	if o.Pause != 0 && o.RestartVMs {
		o.OneAtATime = cmp.Or(o.OneAtATime, new(true))
	}
}

func normalizeFirewall(o *api.Firewall) {
	for i := range o.Rules {
		r := &o.Rules[i]
		lower(&r.Direction, &r.Protocol)
		each(r.Ports, func(s string) string { return trimRange(strings.Replace(s, ":", "-", 1)) }) // as iptables and Proxmox
		each(r.ICMPTypes, strings.ToLower)
		Networks(r.CIDRs)
		each(r.CIDRs, canonicalPrefix)
	}
}

func normalizeConfig(o *api.Config) {
	lower(&o.PlacementStrategy, &o.MigrationCompression)
	if o.MigrationCompression == api.Off {
		o.MigrationCompression = "none"
	}
	Networks(o.TrustedProxies)
	Networks(o.NATAllow)
	each(o.Origins, func(s string) string { return strings.ToLower(strings.TrimSuffix(s, "/")) })
	each(o.FloatingRanges, trimRange)
	o.ForwardPorts = strings.ReplaceAll(o.ForwardPorts, " ", "")
	o.APIAddress = canonicalAddress(o.APIAddress)
}

// normalizeForwardPorts accepts 443/tcp, and lets an entry without a protocol continue the one before, as in tcp/80,443.
func normalizeForwardPorts(ports []string) {
	previous := ""
	for i, text := range ports {
		text = strings.ToLower(strings.TrimSpace(text))
		first, second, divided := strings.Cut(text, "/")
		switch {
		case second == api.ProtocolTCP || second == api.ProtocolUDP:
			previous = second
			text = second + "/" + first
		case divided:
			previous = first
		case previous != "":
			text = previous + "/" + text
		}
		ports[i] = text
	}
}

func normalizeVM(vm *api.VM) {
	lower(&vm.Power, &vm.MemoryGrowth, &vm.Machine, &vm.Firmware, &vm.RNG, &vm.Graphics, &vm.Video, &vm.HA, &vm.Placement.Strategy)
	lower(&vm.SCSIController, &vm.SMBIOS.UUID, &vm.Hypervisor, &vm.XenMode, &vm.GenerationID, &vm.Freeze)
	vm.HugePages = hugePageSize(vm.HugePages)
	if vm.Restart != nil {
		lower(&vm.Restart.Then)
	}
	for i := range vm.Disks {
		d := &vm.Disks[i]
		lower(&d.Bus, &d.Cache, &d.Discard, &d.Clone, &d.WWN)
		d.Image = catalog.Canonical(d.Image)
	}
	for i := range vm.CDROMs {
		lower(&vm.CDROMs[i].Bus)
	}
	for i := range vm.NICs {
		n := &vm.NICs[i]
		lower(&n.AntiSpoof, &n.Model, &n.Link)
		n.MAC = MAC(n.MAC)
		n.VLANs = guestVLANs(n.VLANs)
		each(n.Addresses, canonicalAddress)
	}
	if vm.CloudInit != nil {
		normalizeCloudInit(vm.CloudInit)
	}
	if lower(&vm.OS, &vm.SecureBoot); vm.OS == api.OSWindows {
		windowsDefaults(vm)
		windowsPaths(vm.CloudInit)
	}
}

// hugePageSize accepts the spellings of the kernel's command line and of other hypervisors.
func hugePageSize(text string) string {
	switch strings.ToLower(strings.ReplaceAll(text, " ", "")) {
	case "2m", "2mb", "2mi", "2mib", "2048k", "2048kb", "2048kib":
		return api.HugePages2MiB
	case "1g", "1gb", "1gi", "1gib", "1024m", "1024mib", "1048576kb":
		return api.HugePages1GiB
	case api.Off, "none":
		return api.Off
	}
	return text
}

// windowsDefaults fills omitted settings with what Windows 11 requires, and with devices that its installer has drivers for.
func windowsDefaults(vm *api.VM) {
	if vm.Supports(api.CapSecureBoot) {
		vm.Firmware = cmp.Or(vm.Firmware, "uefi")
	}
	vm.Firmware = cmp.Or(vm.Firmware, "bios")
	bus := "sata"
	if vm.Machine == api.MachineI440FX {
		bus = api.BusIDE
	} else if vm.Firmware == "uefi" && vm.Supports(api.CapSecureBoot) {
		vm.SecureBoot = cmp.Or(vm.SecureBoot, api.On)
	}
	vm.TPM = vm.TPM || vm.SecureBoot == api.On
	if vm.Graphics != api.GraphicsNone {
		vm.Video = cmp.Or(vm.Video, api.VideoVGA)
	}
	for i := range vm.Disks {
		if d := &vm.Disks[i]; !d.ReadOnly {
			d.Bus = cmp.Or(d.Bus, bus)
		}
	}
	for i := range vm.NICs {
		vm.NICs[i].Model = cmp.Or(vm.NICs[i].Model, api.NICE1000)
	}
}

func normalizeCloudInit(c *api.CloudInit) {
	if c.Hostname != "." {
		c.Hostname = strings.ToLower(strings.TrimSuffix(c.Hostname, "."))
	}
	lower(&c.UserDataType)
	if c.UserDataType != api.UserDataTypeRaw {
		c.UserData = api.CleanUserData(c.UserData)
	}
	for i := range c.Users {
		u := &c.Users[i]
		if hash := strings.TrimRight(u.PasswordHash, "\r\n"); hash != "" {
			u.PasswordHash = hash
		}
		u.SSHKeys = splitKeyFiles(u.SSHKeys)
	}
	for i := range c.Files {
		f := &c.Files[i]
		if mode := strings.TrimPrefix(f.Mode, "0o"); len(mode) == 3 && strings.Trim(mode, "01234567") == "" {
			f.Mode = "0" + mode
		}
	}
}

// windowsPaths writes C:\dir\file as /dir/file, which Windows finds on its system drive.
func windowsPaths(c *api.CloudInit) {
	if c == nil {
		return
	}
	for i, f := range c.Files {
		if drive, rest, _ := strings.Cut(f.Path, ":"); strings.EqualFold(drive, "c") {
			c.Files[i].Path = strings.ReplaceAll(rest, `\`, "/")
		}
	}
}

// MAC returns a MAC address in lower case with colons. It reads capitals, hyphens (Windows), dots (Cisco) and
// twelve plain digits (Hyper-V); any other text is returned as it is.
func MAC(text string) string {
	if raw, err := hex.DecodeString(text); err == nil && len(raw) == 6 {
		return net.HardwareAddr(raw).String()
	}
	if hw, err := net.ParseMAC(text); err == nil && len(hw) == 6 {
		return hw.String()
	}
	return text
}

// Networks rewrites each plain address in a list of networks as the network of that one address.
func Networks(list []string) {
	each(list, func(text string) string {
		if ip, err := netip.ParseAddr(text); err == nil && ip.Zone() == "" {
			ip = ip.Unmap()
			return netip.PrefixFrom(ip, ip.BitLen()).String()
		}
		return text
	})
}

func canonicalAddress(text string) string {
	if ip, err := netip.ParseAddr(text); err == nil {
		return ip.String()
	}
	return text
}

// canonicalPrefix keeps host bits: 10.0.0.5/24 may mean the host or its network, so Validate refuses it.
func canonicalPrefix(text string) string {
	if prefix, err := netip.ParsePrefix(text); err == nil {
		return prefix.String()
	}
	return text
}

func trimRange(text string) string {
	if first, last, ok := strings.Cut(text, "-"); ok {
		return strings.TrimSpace(first) + "-" + strings.TrimSpace(last)
	}
	return strings.TrimSpace(text)
}

func lower(fields ...*string) {
	for _, f := range fields {
		*f = strings.ToLower(*f)
	}
}

func each(list []string, rewrite func(string) string) {
	for i, s := range list {
		list[i] = rewrite(s)
	}
}

func normalizeNetwork(o *api.Network) {
	lower(&o.Driver, &o.AntiSpoof, &o.Span)
	each(o.Subnets, canonicalPrefix)
	each(o.Ranges, trimRange)
	o.VLANs = guestVLANs(o.VLANs)
	normalizeForwardPorts(o.HostPorts)
}

// publicKeyLine accepts the whole file minisign.pub, whose key follows a comment.
func publicKeyLine(text string) string {
	text = strings.TrimSpace(strings.TrimPrefix(text, api.ByteOrderMark))
	if _, key, ok := strings.Cut(text, "\n"); ok && strings.HasPrefix(text, "untrusted comment:") {
		return strings.TrimSpace(key)
	}
	return text
}

func normalizeTenant(t *api.Tenant) {
	t.DNSDomains = distinct(t.DNSDomains, domainName)
	each(t.FloatingRanges, trimRange)
}
