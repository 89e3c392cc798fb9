package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

// newZoneWindow is how soon after its creation a zone must get its key to count as signed from the start.
const newZoneWindow = time.Minute

// DNSKeySecret is the key in SealedSecrets of a private signing key. No tenant can have a secret with it.
func DNSKeySecret(domain string, publicKey []byte) string {
	digest := sha256.Sum256(publicKey)
	return fmt.Sprintf("_dnssec/%s/%x", domain, digest[:8])
}

// MayReadDNSSecret reports whether a node may have a signing key or a TSIG key of a zone, given by its key in SealedSecrets.
func MayReadDNSSecret(r Reader, node, domain, secret string) bool {
	z := DNSZoneOf(r, domain)
	if z == nil || !HoldsDNSKeys(r, node) {
		return false
	}
	signs := func(k api.DNSSigningKey) bool { return DNSKeySecret(domain, k.PublicKey) == secret }
	authenticates := func(k api.TSIGKey) bool { return api.Key(z.Tenant, k.Secret) == secret }
	return slices.ContainsFunc(DNSStates.Get(r, domain).Keys, signs) || slices.ContainsFunc(z.Keys, authenticates)
}

// HoldsDNSKeys reports whether a node is in dns_nodes, or is a voter and so can open every secret anyway.
func HoldsDNSKeys(r Reader, node string) bool {
	n := Nodes.Get(r, node)
	return n != nil && (n.Voter || slices.Contains(Configs.Get(r, api.ConfigName).DNSNodes, node))
}

// signingTime takes the leader's own clock. The cluster's time stays ahead after a clock error, and resolvers reject signatures
// from the future.
func signingTime(tx *Tx, now time.Time) time.Time {
	return cmp.Or(now, tx.Time).UTC().Truncate(time.Second)
}

// dropDNSKeys destroys the n oldest keys.
func dropDNSKeys(tx *Tx, state *api.DNSState, n int) {
	for _, key := range state.Keys[:n] {
		SealedSecrets.delete(tx, DNSKeySecret(state.Name, key.PublicKey))
	}
	state.Keys = state.Keys[n:]
	state.RetireAt = time.Time{}
	if len(state.Keys) == 0 {
		state.Keys = nil
		state.DSReady = false
		state.SignedAt = time.Time{}
	}
}

// DNSKeyRotation is the body of dns_zone.rotate_key.
type DNSKeyRotation struct {
	Tenant string `json:"tenant"`
	Name   string `json:"name"`
}

// changeDNSState runs a user's command on a copy of the state of a zone, and stores it.
func changeDNSState(tx *Tx, key string, run func(*api.DNSZone, *api.DNSState) *api.Error) *api.Error {
	z := DNSZones.Get(tx, key)
	if z == nil || DNSStates.Get(tx, z.Domain) == nil {
		return DNSZones.base.conflict(key, 0, 0)
	}
	state := *DNSStates.Get(tx, z.Domain)
	if err := run(z, &state); err != nil {
		return err.On(api.KindDNSZone, key)
	}
	DNSStates.put(tx, state)
	DNSZones.put(tx, *z) // for the zone's history
	return nil
}

// RotateDNSKey asks the leader for a second key.
var RotateDNSKey = effect("dns_zone.rotate_key", func(tx *Tx, in DNSKeyRotation) *api.Error {
	return changeDNSState(tx, api.Key(in.Tenant, in.Name), func(z *api.DNSZone, state *api.DNSState) *api.Error {
		switch {
		case !z.DNSSEC:
			return api.Errorf(api.CodeConflict, "DNSSEC is off").Do("turn it on: debvisor dns zone set %s --dnssec", z.Name)
		case state.KeyWanted || len(state.Keys) > 1:
			return api.Errorf(api.CodeConflict, "is already getting a new key").Do("see the next step: debvisor dns zone ds %s", z.Name)
		}
		state.KeyWanted = true
		return nil
	})
}).forUsers().from(3)

// DNSKeyAddition is the body of dns_zone.add_key.
type DNSKeyAddition struct {
	Domain     string    `json:"domain"`
	PublicKey  []byte    `json:"public_key"`
	PrivateKey Sealed    `json:"private_key"`  // the scalar of 32 bytes, sealed for DNSKeySecret
	Now        time.Time `json:"now,omitzero"` // the signing time
}

// AddDNSKey stores the key that a state wants. It signs from the next serial on.
var AddDNSKey = effect("dns_zone.add_key", func(tx *Tx, in DNSKeyAddition) *api.Error {
	z := DNSZoneOf(tx, in.Domain)
	if z == nil || !DNSStates.Get(tx, in.Domain).KeyWanted {
		return api.Errorf(api.CodeConflict, "the zone needs no new key")
	}
	raiseSerial(tx, z)
	state := *DNSStates.Get(tx, in.Domain)
	key := api.DNSSigningKey{PublicKey: in.PublicKey, Serial: state.Serial, AddedAt: tx.Time, KnownAt: tx.Time.Add(longestTTL(tx, z))}
	if len(in.PublicKey) != api.DNSSigningKeyBytes || key.Tag() == 0 || len(state.Keys) > 0 && state.Keys[0].Tag() == key.Tag() {
		return api.Invalid("public_key", "is not a P-256 key with a tag of its own")
	}
	if err := putSealed(tx, DNSKeySecret(z.Domain, in.PublicKey), in.PrivateKey); err != nil {
		return err
	}
	state.Keys = append(slices.Clone(state.Keys), key)
	state.KeyWanted = false
	state.SignedAt = signingTime(tx, in.Now)
	state.DSReady = state.DSReady || tx.Time.Sub(state.CreatedAt) < newZoneWindow
	DNSStates.put(tx, state)
	if state.DSReady {
		raiseSerial(tx, ParentDNSZone(tx, z.Domain))
	}
	return nil
}).from(3)

// longestTTL is how long a resolver may keep an answer from the zone.
func longestTTL(r Reader, z *api.DNSZone) time.Duration {
	longest := max(z.DefaultTTL(), z.NameserverTTL, z.SOASettings().TTL)
	for record := range DNSRecordsOf(r, z) {
		if record.TTL != nil {
			longest = max(longest, *record.TTL)
		}
	}
	return min(longest, api.DNSCacheMax)
}

// DSConfirm is the body of dns_zone.confirm_ds.
type DSConfirm struct {
	Tenant string `json:"tenant"`
	Name   string `json:"name"`
	api.DSConfirmation
}

// ConfirmDS starts the wait after which no resolver needs the old key, or any key.
var ConfirmDS = effect("dns_zone.confirm_ds", func(tx *Tx, in DSConfirm) *api.Error {
	return changeDNSState(tx, api.Key(in.Tenant, in.Name), func(z *api.DNSZone, state *api.DNSState) *api.Error {
		if in.Checked {
			return confirmChecked(state, in.DSConfirmation)
		}
		if in.TTL < 0 || in.TTL > api.DNSCacheMax {
			return api.Invalid("ttl_ns", "is %v", in.TTL).Allow("1s to %s", api.TimeSpan(api.DNSCacheMax))
		}
		wait := cmp.Or(in.TTL, api.DNSParentTTLDefault)
		if parent := DelegatingDNSZone(tx, z); parent != nil {
			wait = max(in.TTL, min(parent.DefaultTTL(), api.DNSCacheMax))
		}
		state.RetireAt = tx.Time.Add(wait)
		switch phase := state.Phase(z); {
		case in.Removed && phase == api.DNSSECDisabling:
			return nil
		case in.Removed || phase != api.DNSSECRotating || state.KeyWanted:
			return api.Errorf(api.CodeConflict, "does not wait for this confirmation: DNSSEC is %s", phase).
				Do("see the next step: debvisor dns zone ds %s", z.Name)
		case in.KeyTag != state.Keys[1].Tag():
			return api.Invalid("key_tag", "%d is not the tag of the new key", in.KeyTag).Allow("%d", state.Keys[1].Tag())
		case state.RetireAt.Before(state.Keys[1].KnownAt):
			state.RetireAt = state.Keys[1].KnownAt
		}
		return nil
	})
}).forUsers().from(3)

// mayHaveLostKey reports whether a registrar may have the DS record of a key that a restored state lacks. That includes a zone
// which was not signed yet. A hosted parent was restored too, and a private domain has no registrar.
func mayHaveLostKey(tx *Tx, state *api.DNSState) bool {
	z := DNSZoneOf(tx, state.Name)
	if tx.ClusterVersion() < versionDSCheck || z == nil || DelegatingDNSZone(tx, z) != nil {
		return false
	}
	private := []string{".internal", ".local", ".lan", ".home.arpa", ".10.in-addr.arpa", ".168.192.in-addr.arpa", ".d.f.ip6.arpa"}
	return len(state.Keys) > 0 || !slices.ContainsFunc(private, func(suffix string) bool { return strings.HasSuffix("."+z.Domain, suffix) })
}

func confirmChecked(state *api.DNSState, in api.DSConfirmation) *api.Error {
	if in != (api.DSConfirmation{Checked: true}) {
		return api.Invalid("checked", "cannot be combined with another confirmation").Do("send them one after the other")
	}
	state.DSUnchecked = false
	return nil
}

// Steps that the leader takes for a domain when their time has come.
const (
	DNSStepResign    = "resign"     // renew the signatures
	DNSStepPublishDS = "publish_ds" // add the CDS records, and the DS records to a hosted parent
	DNSStepRetire    = "retire"     // remove the old key, or all keys
	DNSStepForget    = "forget"     // remove the state of a deleted zone
)

// DNSSteps lists the pending steps of a domain with their times.
func DNSSteps(state *api.DNSState) map[string]time.Time {
	if !state.DeletedAt.IsZero() {
		return map[string]time.Time{DNSStepForget: state.DeletedAt.Add(api.DNSStateRetention)}
	}
	if len(state.Keys) == 0 {
		return nil
	}
	steps := map[string]time.Time{DNSStepResign: state.SignedAt.Add(api.DNSResignEvery)}
	if !state.DSReady {
		steps[DNSStepPublishDS] = state.Keys[0].KnownAt
	}
	if !state.RetireAt.IsZero() {
		steps[DNSStepRetire] = state.RetireAt
	}
	return steps
}

// DNSMaintenance is the body of dns_zone.maintain.
type DNSMaintenance struct {
	Domain string    `json:"domain"`
	Step   string    `json:"step"`
	Now    time.Time `json:"now,omitzero"` // the new signing time
}

// MaintainDNS takes one of DNSSteps. Signatures may be renewed at any time.
var MaintainDNS = effect("dns_zone.maintain", func(tx *Tx, in DNSMaintenance) *api.Error {
	state := *cmp.Or(DNSStates.Get(tx, in.Domain), &api.DNSState{})
	if due, pending := DNSSteps(&state)[in.Step]; !pending || due.After(tx.Time) && in.Step != DNSStepResign {
		return api.Errorf(api.CodeConflict, "the step is not due")
	}
	z := DNSZoneOf(tx, in.Domain)
	switch {
	case in.Step == DNSStepForget:
		dropDNSState(tx, state)
		return nil
	case in.Step == DNSStepResign:
		state.SignedAt = signingTime(tx, in.Now)
	case in.Step == DNSStepPublishDS:
		state.DSReady = true
	case z.DNSSEC:
		dropDNSKeys(tx, &state, len(state.Keys)-1)
	default:
		dropDNSKeys(tx, &state, len(state.Keys))
	}
	DNSStates.put(tx, state)
	raiseSerial(tx, z)
	if in.Step != DNSStepResign && z.DNSSEC {
		raiseSerial(tx, ParentDNSZone(tx, z.Domain))
	}
	return nil
}).from(3)
