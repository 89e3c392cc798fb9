package loader

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"errors"
	"fmt"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/dns/lib/zonefile"
	"github.com/debvisor/debvisor/internal/service/dns/zone"
)

const (
	fetchTimeout    = 15 * time.Second
	problemBytesMax = 300
)

// Secrets decrypts a secret of a zone, given by its key in fsm.SealedSecrets.
type Secrets func(ctx context.Context, domain, key string) (value []byte, version uint64, err error)

// TSIG returns the decoded key in one version of a secret. A value without a key is api.CodeInvalid.
func (open Secrets) TSIG(ctx context.Context, domain, key string, version uint64) ([]byte, error) {
	value, got, err := open(ctx, domain, key)
	if err != nil {
		return nil, err
	}
	if got != version {
		return nil, api.Errorf(api.CodeUnavailable, "secret %s has version %d instead of %d", key, got, version)
	}
	secret := zonefile.DecodeSecret(value)
	if secret == nil {
		return nil, api.Errorf(api.CodeInvalid, "secret %s is not a key in base64", key).Do("store the output of: openssl rand -base64 32")
	}
	return secret, nil
}

// secretRef identifies one value of a secret. A secret that is created again starts at version 1, but has a new revision.
type secretRef struct {
	Key      string `json:"key"`
	Version  uint64 `json:"version"`
	Revision uint64 `json:"revision"`
}

func secretRefOf(view *fsm.View, key string) secretRef {
	if secret := fsm.FindPresentSecret(view, key); secret != nil {
		return secretRef{key, secret.Version, secret.ValueRevision()}
	}
	return secretRef{Key: key}
}

// keyring has the keys of a zone, which stay in memory.
type keyring struct {
	tsig    map[secretRef][]byte
	signing map[string]*ecdsa.PrivateKey // by public key
}

// job is one attempt to load a zone. It runs without the loader's lock.
type job struct {
	*Loader
	loaded
	spec  spec
	view  *fsm.View // nil: only the TSIG keys of a copy are missing
	retry bool
}

func (j *job) run(ctx context.Context) {
	former := j.keys
	j.keys = keyring{map[secretRef][]byte{}, map[string]*ecdsa.PrivateKey{}}
	j.problem = ""
	j.badKey = ""
	signed := len(j.spec.State.Keys) > 0
	if !j.spec.HoldsKeys {
		if signed || j.transfersWithKey() {
			j.fail(errors.New("this non-voter may not hold the zone's keys; allow it with: debvisor cluster set --dns-nodes NODES"))
		}
		if !signed {
			j.compile(ctx, nil)
		}
		return
	}
	if !signed {
		j.compile(ctx, nil)
	} else if j.view != nil {
		j.sign(ctx, former)
	}
	j.fetchTSIGKeys(ctx, former)
}

func (j *job) transfersWithKey() bool {
	for i := range j.spec.Zone.Keys {
		if j.spec.Zone.Keys[i].Transfer {
			return true
		}
	}
	return false
}

// fail keeps the first problem, which is the most severe.
func (j *job) fail(err error) {
	if j.problem == "" {
		j.problem = api.CleanText(err.Error(), problemBytesMax)
	}
}

func (j *job) sign(ctx context.Context, former keyring) {
	signing := &zone.Signing{At: j.spec.State.SignedAt}
	for _, public := range j.spec.State.Keys {
		key := former.signing[string(public.PublicKey)]
		if key == nil {
			var err error
			key, err = j.fetchSigningKey(ctx, public.PublicKey)
			if err != nil {
				j.fail(fmt.Errorf("cannot read signing key %d: %w", public.Tag(), err))
				j.retry = true
				return
			}
		}
		j.keys.signing[string(public.PublicKey)] = key
		signing.Keys = append(signing.Keys, key)
	}
	j.compile(ctx, signing)
}

func (j *job) fetchSigningKey(ctx context.Context, public []byte) (*ecdsa.PrivateKey, error) {
	domain := j.spec.Zone.Domain
	scalar, _, err := j.fetch(ctx, domain, fsm.DNSKeySecret(domain, public))
	if err != nil {
		return nil, err
	}
	return ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar)
}

func (j *job) fetchTSIGKeys(ctx context.Context, former keyring) {
	for i, ref := range j.spec.Secrets {
		name := j.spec.Zone.Keys[i].Name
		switch {
		case former.tsig[ref] != nil:
			j.keys.tsig[ref] = former.tsig[ref]
		case j.view == nil && secretRefOf(j.config.State.Read(), ref.Key) != ref:
			j.fail(fmt.Errorf("TSIG key %s is unavailable until the cluster has quorum", name))
		case ref.Revision == 0: // its store has deleted it, which the condition secret_unavailable reports
		case !j.retry: // after one timeout, the other keys wait for the next attempt
			secret, err := Secrets(j.fetch).TSIG(ctx, j.spec.Zone.Domain, ref.Key, ref.Version)
			if api.CodeOf(err) == api.CodeInvalid {
				j.badKey = api.CleanText(fmt.Sprintf("TSIG key %s: %v", name, err), problemBytesMax)
			} else if err != nil {
				j.fail(fmt.Errorf("TSIG key %s: %w", name, err))
				j.retry = true
			}
			j.keys.tsig[ref] = secret
		}
	}
}

func (j *job) fetch(ctx context.Context, domain, key string) (value []byte, version uint64, err error) {
	ran := limited(ctx, j.fetches, func() {
		ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
		defer cancel()
		value, version, err = j.config.Secrets(ctx, domain, key)
	})
	if !ran {
		return nil, 0, ctx.Err()
	}
	return value, version, err
}

func (j *job) compile(ctx context.Context, signing *zone.Signing) {
	if j.view == nil || j.current(j.spec.State) {
		return
	}
	limited(ctx, j.compilers(), func() {
		defer func() { // a tenant's data is on every node, so a panic would stop all of them
			if cause := recover(); cause != nil {
				j.fail(fmt.Errorf("internal error while compiling the zone: %v", cause))
			}
		}()
		table, err := zone.Compile(fsm.DNSContentOf(j.view, j.spec.Zone), signing, j.table)
		if err != nil {
			j.fail(err)
			return
		}
		j.table = table
		j.revision = j.spec.State.Modified
		j.skipped = ""
		if problems := table.Problems(); len(problems) > 0 {
			j.skipped = api.CleanText("a record set is not served: "+problems[0], problemBytesMax)
		}
	})
}

func (j *job) compilers() chan struct{} {
	sets := 0
	for range fsm.DNSRecordsOf(j.view, j.spec.Zone) {
		sets++
		if sets > largeZoneSets {
			return j.large
		}
	}
	return j.small
}

// limited runs a function while it holds a semaphore, and reports whether it did so before ctx ended.
func limited(ctx context.Context, semaphore chan struct{}, run func()) bool {
	select {
	case <-ctx.Done():
		return false
	case semaphore <- struct{}{}:
	}
	defer func() { <-semaphore }()
	run()
	return true
}
