package input

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// splitVLANs accepts several VLANs in one entry, as switches ("10,20"), ifupdown2 ("10 20") and Proxmox ("10;20") list them.
func splitVLANs(list []string) (out []string) {
	for _, text := range list {
		parts := strings.FieldsFunc(trimRange(text), func(r rune) bool { return strings.ContainsRune(",; ", r) })
		if len(parts) == 0 {
			parts = []string{text}
		}
		out = append(out, parts...)
	}
	return out
}

// guestVLANs also accepts "none" for the list of a network or NIC. A host's bridge does not, because its empty list means all.
func guestVLANs(list []string) []string {
	list = splitVLANs(list)
	if len(list) == 1 && strings.EqualFold(list[0], "none") {
		return nil
	}
	return list
}

func normalizeHostNetwork(n *api.HostNetwork) {
	for at := range n.Interfaces {
		i := &n.Interfaces[at]
		lower(&i.Type, &i.BondMode, &i.HashPolicy)
		i.VLANs = splitVLANs(i.VLANs)
		each(i.IfupdownOptions, func(line string) string { return strings.ReplaceAll(line, "\t", " ") })
		for name, value := range i.BondOptions {
			values, _ := api.BondOptionValues(name, i.BondMode)
			byNumber := map[string]string{}
			for number, word := range values {
				byNumber[strconv.Itoa(number)] = word
			}
			if values != nil {
				i.BondOptions[name] = cmp.Or(byNumber[value], strings.ToLower(value))
			}
		}
	}
}
