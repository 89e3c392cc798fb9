package api

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const vlanListMax = 256 // entries, each an ID or a range

// vlanRange reads ID or FIRST-LAST.
func vlanRange(text string) (first, last int, ok bool) {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	first, _ = strconv.Atoi(from) // the comparisons below refuse anything else
	last, _ = strconv.Atoi(to)
	return first, last, strconv.Itoa(first) == from && strconv.Itoa(last) == to && 1 <= first && first <= last && last <= VLANMax
}

// VLANIDs expands a list such as ["10", "20-29"] to sorted IDs without duplicates. It skips invalid entries.
func VLANIDs(list []string) (ids []int) {
	if len(list) == 0 {
		return nil
	}
	var listed [VLANMax + 1]bool
	for _, text := range list {
		first, last, ok := vlanRange(text)
		for id := first; ok && id <= last; id++ {
			listed[id] = true
		}
	}
	for id, is := range &listed {
		if is {
			ids = append(ids, id)
		}
	}
	return ids
}

// VLANRanges is the inverse of VLANIDs. It returns the shortest list for sorted IDs.
func VLANRanges(ids []int) (list []string) {
	for len(ids) > 0 {
		count := 1
		for count < len(ids) && ids[count] == ids[0]+count {
			count++
		}
		if count == 1 {
			list = append(list, strconv.Itoa(ids[0]))
		} else {
			list = append(list, fmt.Sprintf("%d-%d", ids[0], ids[count-1]))
		}
		ids = ids[count:]
	}
	return list
}

// SplitVLANs divides the VLANs of a list into those that are also in allowed, and the others.
func SplitVLANs(list, allowed []string) (inside, outside []string) {
	var in, out []int
	limit := VLANIDs(allowed)
	for _, id := range VLANIDs(list) {
		if _, found := slices.BinarySearch(limit, id); found {
			in = append(in, id)
		} else {
			out = append(out, id)
		}
	}
	return VLANRanges(in), VLANRanges(out)
}

func checkVLANList(p *problems, field string, list []string) {
	if len(list) > vlanListMax {
		_ = p.add(field, "has %d entries", len(list)).Allow("at most %d IDs and ranges", vlanListMax)
		return
	}
	for _, text := range list {
		if _, _, ok := vlanRange(text); !ok {
			_ = p.add(field, "%q is not a VLAN ID or range", CleanText(text, NameLengthMax)).Allow("1 to %d, e.g. 10 or 20-29", VLANMax)
		}
	}
}

func (n *Network) checkVLANs(p *problems) {
	checkVLANList(p, "vlans", n.VLANs)
	if len(n.VLANs) > 0 && n.Driver != NetworkBridge {
		_ = p.add("vlans", "needs the driver %s", NetworkBridge).Do("for one VLAN that is untagged in the guest, use vlan instead")
	}
}

func (n *NIC) checkVLANs(p *problems, at string) {
	checkVLANList(p, at+"vlans", n.VLANs)
	if len(n.VLANs) > 0 && len(n.Firewalls) > 0 {
		_ = p.add(at+"vlans", "cannot be combined with firewalls, whose rules do not distinguish VLANs").
			Do("filter in the guest, or attach one NIC for each VLAN")
	}
}
