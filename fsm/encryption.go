package fsm

import "github.com/debvisor/debvisor/api"

// cleanEncryption bounds what a node reports of its own storage.
func cleanEncryption(in api.NodeEncryption) api.NodeEncryption {
	name := func(s string) string { return api.CleanText(s, api.NameLengthMax) }
	out := api.NodeEncryption{DataDirectory: name(in.DataDirectory), Libvirt: name(in.Libvirt), Swap: name(in.Swap)}
	for _, device := range in.Passphrase[:min(len(in.Passphrase), api.NodeDevicesMax)] {
		out.Passphrase = append(out.Passphrase, name(device))
	}
	return out
}
