package fsm

import (
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// releasedForwards has the addresses and node ports that forwards have given up, e.g. 192.0.2.50 and tcp/20022. They are
// allocated last, because DNS records and clients may still lead there.
var releasedForwards = table[mark]("released_forward", since[mark](Version7),
	indexed("released", func(m *mark) []string { return moment(m.ModifiedAt) }))

// releasedForwardsMax bounds releasedForwards. The one that was released first is forgotten first.
const releasedForwardsMax = 50_000

// FloatingRangesOf lists the ranges from which the forwards of a tenant may have their addresses, its own first.
func FloatingRangesOf(r Reader, tenant string) (ranges []string) {
	for _, t := range Lineage(r, tenant) {
		ranges = append(ranges, t.FloatingRanges...)
	}
	return append(ranges, settings(r).FloatingRanges...)
}

// AllowsFloating reports whether the forwards of a tenant may have an address.
func AllowsFloating(r Reader, tenant string, address netip.Addr) bool {
	return slices.ContainsFunc(api.FloatingSpans(FloatingRangesOf(r, tenant)), func(s api.Span) bool { return s.Contains(address) })
}

// allocateForward replaces auto with a free address or port. vm is that of the forward.
func allocateForward(tx *Tx, before, f *api.Forward, vm *api.VM) *api.Error {
	f.KeepAllocated(before)
	if f.Address == api.ForwardAuto {
		f.Address = leastRecentlyUsed(tx, freeAddresses(tx, f, vm))
		if f.Address == "" {
			return api.Errorf(api.CodeLimit, "no floating address is free for vm %s", vm.Name).At("address").
				Do("delete a forward, or ask an administrator for a range of addresses")
		}
	}
	for i, text := range f.Ports {
		wanted, auto := api.ParseAutoPort(text)
		if !auto {
			continue
		}
		port := leastRecentlyUsed(tx, freePorts(tx, f, wanted.Protocol))
		if port == "" {
			return api.Errorf(api.CodeLimit, "no %s port of the nodes is free", wanted.Protocol).At("ports").
				Do("delete a forward, or ask an administrator for a range of ports")
		}
		f.Ports = slices.Clone(f.Ports)
		f.Ports[i] = fmt.Sprintf("%s:%d", port, wanted.Target)
	}
	return nil
}

// leastRecentlyUsed returns the first candidate that was never used, or else the one that was released first; empty: there is none.
func leastRecentlyUsed(tx *Tx, candidates iter.Seq[string]) string {
	oldest := &mark{}
	for candidate := range candidates {
		released := releasedForwards.Get(tx, candidate)
		if released == nil {
			return candidate
		}
		if oldest.Name == "" || released.Modified < oldest.Modified {
			oldest = released
		}
	}
	return oldest.Name
}

// freeAddresses yields IPv4 addresses, or IPv6 ones for a VM that has none or where the tenant has no IPv4 range.
func freeAddresses(tx *Tx, f *api.Forward, vm *api.VM) iter.Seq[string] {
	spans := slices.DeleteFunc(api.FloatingSpans(FloatingRangesOf(tx, f.Tenant)), func(s api.Span) bool {
		return len(ForwardTargets(tx, &api.Forward{Address: s.First.String()}, vm)) == 0
	})
	if slices.ContainsFunc(spans, func(s api.Span) bool { return s.First.Is4() }) {
		spans = slices.DeleteFunc(spans, func(s api.Span) bool { return !s.First.Is4() })
	}
	return func(yield func(string) bool) {
		for _, span := range spans {
			for address := span.First; span.Contains(address); address = address.Next() {
				if floatingUser(tx, address.String()) != "" {
					continue
				}
				user, _ := addressUser(tx, address, nil)
				if user != "" && address.Is6() { // a subnet may cover more addresses than can be tried
					break
				}
				if user == "" && !yield(address.String()) {
					return
				}
			}
		}
	}
}

func freePorts(tx *Tx, f *api.Forward, protocol string) iter.Seq[string] {
	taken := map[int]bool{}
	for _, user := range slices.AppendSeq([]*api.Forward{f, hostPorts(tx)}, Forwards.By(tx, "address", onNodes)) {
		for _, m := range user.Mappings() {
			for port := m.First; port <= m.Last && m.Protocol == protocol; port++ {
				taken[port] = true
			}
		}
	}
	return func(yield func(string) bool) {
		for text := range strings.SplitSeq(settings(tx).ForwardPorts, ",") {
			port, last, ok := api.ParsePorts(text)
			for ; ok && port <= last; port++ {
				if !taken[port] && !yield(fmt.Sprintf("%s/%d", protocol, port)) {
					return
				}
			}
		}
	}
}

// releaseForward notes what a changed or deleted forward has had. If it keeps some of that, the next release notes it again.
func releaseForward(tx *Tx, f *api.Forward) {
	names := nameOrNone(f.Address)
	for _, m := range f.Mappings() {
		if f.Address == "" && m.First == m.Last {
			names = append(names, m.String())
		}
	}
	for _, name := range names {
		if releasedForwards.Len(tx) >= releasedForwardsMax {
			releasedForwards.delete(tx, first(releasedForwards.Ordered(tx, "released")).Name)
		}
		releasedForwards.put(tx, mark{api.Meta{Name: name}})
	}
}

// checkTenantRanges refuses ranges that somebody else has too, and a change that leaves a forward outside its ranges.
func checkTenantRanges(tx *Tx, before, t *api.Tenant) *api.Error {
	if before != nil && before.Parent == t.Parent && slices.Equal(before.FloatingRanges, t.FloatingRanges) {
		return nil
	}
	if overlap(t.FloatingRanges, settings(tx).FloatingRanges) {
		return api.Errorf(api.CodeConflict, "overlap the cluster's floating_ranges, which every tenant may use").At("floating_ranges").
			Do("choose other addresses, or take these out of the cluster's ranges first")
	}
	if err := checkRangesUnowned(tx, t.FloatingRanges, t.Name); err != nil {
		return err
	}
	for _, tenant := range Subtree(tx, t.Name) {
		for f := range Forwards.Prefix(tx, tenant+"/") {
			if f.Address != "" && !AllowsFloating(tx, tenant, f.Floating()) {
				return excludesForward(f, "floating_ranges")
			}
		}
	}
	return nil
}

// checkRangesUnowned refuses ranges that overlap those of a tenant other than owner.
func checkRangesUnowned(tx *Tx, ranges []string, owner string) *api.Error {
	if len(ranges) == 0 {
		return nil
	}
	for other := range Tenants.All(tx) {
		if other.Name != owner && overlap(other.FloatingRanges, ranges) {
			return api.Errorf(api.CodeConflict, "overlap those of tenant %s", other.Name).At("floating_ranges").
				Do("choose other addresses").Naming(api.KindTenant, other.Name)
		}
	}
	return nil
}

func overlap(ranges, others []string) bool {
	return slices.ContainsFunc(api.FloatingSpans(ranges), func(a api.Span) bool {
		return slices.ContainsFunc(api.FloatingSpans(others), func(b api.Span) bool { return a.Contains(b.First) || b.Contains(a.First) })
	})
}
