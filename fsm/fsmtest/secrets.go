package fsmtest

import (
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func secretMakers() map[string]func(*Generator) fsm.Entry {
	return map[string]func(*Generator) fsm.Entry{
		fsm.StoreSecret.Op(): (*Generator).secret,
		fsm.DescribeSecret.Op(): func(g *Generator) fsm.Entry {
			s := row(g, list(fsm.Secrets, g.view))
			if s == nil {
				return g.secret()
			}
			metadata := api.SecretMetadata{Description: g.text(), Labels: g.labels(), Modified: g.revision(s.Modified)}
			return fsm.DescribeSecret.Entry(fsm.SecretDescription{Tenant: s.Tenant, Name: s.Name, SecretMetadata: metadata})
		},
		fsm.ScheduleSecret.Op(): (*Generator).secretSchedule,
		fsm.RotateSecret.Op():   (*Generator).secretSlot,
		fsm.RecordExternalSecret.Op(): func(g *Generator) fsm.Entry {
			s := row(g, list(fsm.ExternalSecrets, g.view))
			if s == nil {
				return g.externalSecretUser()
			}
			return fsm.RecordExternalSecret.Entry(fsm.ExternalSecretVersion{Key: s.Name, Version: s.Version + 1,
				Revision: g.revision(s.Modified)})
		},
		fsm.MarkExternalSecret.Op(): func(g *Generator) fsm.Entry {
			s := row(g, list(fsm.ExternalSecrets, g.view))
			if s == nil {
				return g.externalSecretUser()
			}
			return fsm.MarkExternalSecret.Entry(fsm.ExternalSecretMark{Key: s.Name, Deleted: g.chance(2), Revision: g.revision(s.Modified)})
		},
		fsm.ForgetExternalSecret.Op(): func(g *Generator) fsm.Entry {
			if s := row(g, list(fsm.ExternalSecrets, g.view)); s != nil {
				return fsm.ForgetExternalSecret.Entry(fsm.Named{Name: s.Name})
			}
			return pick(g, g.externalSecretUser(), fsm.ForgetExternalSecret.Entry(fsm.Named{Name: "default/vault/a#b"}))
		},
		fsm.DropSecret.Op(): func(g *Generator) fsm.Entry {
			if s := row(g, list(fsm.Secrets, g.view)); s != nil && !g.chance(4) {
				return fsm.DropSecret.Entry(fsm.SecretDrop{Tenant: s.Tenant, Name: s.Name, Revision: pick(g, 0, g.revision(s.Modified))})
			}
			if g.chance(2) {
				return g.secret()
			}
			return fsm.DropSecret.Entry(fsm.SecretDrop{Tenant: g.tenant(), Name: g.name("s", 3)})
		},
		fsm.RevertSecret.Op(): (*Generator).secretRevert,
		fsm.ExpireSecrets.Op(): func(g *Generator) fsm.Entry {
			var in fsm.SecretExpiry
			for s := range fsm.SealedSecrets.All(g.view) {
				in.Values = append(in.Values, s.Name)
			}
			return fsm.ExpireSecrets.Entry(in)
		},
		fsm.ResealSecret.Op(): func(g *Generator) fsm.Entry {
			s := row(g, list(fsm.SealedSecrets, g.view))
			if s == nil {
				return g.secret()
			}
			return fsm.ResealSecret.Entry(fsm.SecretReseal{Key: s.Name, Version: s.Version + uint64(g.source.IntN(2)), From: pick(g, s.KeyID, s.KeyID, "other"),
				Ciphertext: []byte("again"), DataKey: pick(g, []byte("key"), []byte("key"), nil), KeyID: pick(g, "k1", "k2")})
		},
	}
}

// secretSchedule schedules a generated secret, or first creates one.
func (g *Generator) secretSchedule() fsm.Entry {
	s := row(g, list(fsm.Secrets, g.view))
	if s == nil || !s.Generated && !g.chance(4) {
		return fsm.StoreSecret.Entry(fsm.SecretStore{Tenant: g.tenant(), Name: g.name("s", 3), Generated: true, SizeBytes: 1,
			Ciphertext: []byte("sealed"), DataKey: []byte("key"), KeyID: "k1"})
	}
	rotation := pick(g, api.SecretRotation{Every: time.Hour}, api.SecretRotation{Cron: "@daily"}, api.SecretRotation{Cron: "x"},
		api.SecretRotation{})
	return fsm.ScheduleSecret.Entry(fsm.SecretSchedule{Tenant: s.Tenant, Name: s.Name, Rotation: rotation})
}

func (g *Generator) secretSlot() fsm.Entry {
	for s := range fsm.Secrets.All(g.view) {
		if !s.Rotation.IsZero() {
			return fsm.RotateSecret.Entry(fsm.SecretSlot{Key: api.Key(s.Tenant, s.Name), Revision: g.revision(s.Modified),
				Slot: s.RotationSlot.Add(pick(g, 0, time.Hour, time.Hour)), Error: pick(g, "", "", "failed"), SizeBytes: 1,
				Ciphertext: []byte("next"), DataKey: []byte("key"), KeyID: "k1"})
		}
	}
	return g.secretSchedule()
}

// secret is one with a value, mostly one that can be stored.
func (g *Generator) secret() fsm.Entry {
	in := fsm.SecretStore{Tenant: g.tenant(), Name: pick(g, g.name("s", 3), "s1.root", "a.b.c.d.e", "s/1"), Description: g.text(), Labels: g.labels(),
		SizeBytes: int64(1 + g.source.IntN(9)), New: g.chance(6), Known: g.chance(6), Ciphertext: []byte(pick(g, "sealed", "other", "")), DataKey: []byte("key"),
		KeyID: pick(g, "k1", "k2", strings.Repeat("k", 99))}
	if s := row(g, list(fsm.Secrets, g.view)); s != nil && g.chance(2) {
		in.Tenant, in.Name, in.Revision = s.Tenant, s.Name, pick(g, 0, g.revision(s.Modified))
	}
	return fsm.StoreSecret.Entry(in)
}

func (g *Generator) secretStore() api.SecretStore {
	s := api.SecretStore{Meta: api.Meta{Name: g.name("vault", 2)}, Address: pick(g, "https://vault.example:8200", "https://bao.example", "http://x"), Prefix: pick(g, "", "apps"),
		Auth: api.SecretStoreAuth{Method: pick(g, api.StoreAuthAppRole, api.StoreAuthJWT), Role: "debvisor", File: "vault"}}
	if g.chance(2) {
		s.Auth.File, s.Auth.Secret, s.Auth.Tenant = "", g.name("s", 3), pick(g, "", g.tenant())
	}
	return s
}

// hook is one of a secret, mostly one whose signature can be made.
func (g *Generator) hook() api.SecretHook {
	h := api.SecretHook{Meta: g.meta("hook", 2), Secrets: []string{pick(g, "*", "s*", "vault1/*", "")}, RestartVMs: g.chance(2), Description: g.text()}
	if s := row(g, list(fsm.Secrets, g.view)); s != nil && g.chance(2) {
		h.Tenant, h.URL, h.SignWith = s.Tenant, "https://hooks.example/a", s.Name
	}
	return h
}

// externalSecretUser is a hook whose signing key is in a secret store, or else a store.
func (g *Generator) externalSecretUser() fsm.Entry {
	store := row(g, list(fsm.SecretStores, g.view))
	if store == nil {
		entry, _ := fsm.SecretStores.Put(new(g.secretStore()))
		return entry
	}
	entry, _ := fsm.SecretHooks.Put(&api.SecretHook{Meta: g.meta("hook", 4), Secrets: []string{"*"}, RestartVMs: true,
		OneAtATime: pick(g, nil, new(true), new(false)), URL: "https://hooks.example/a", SignWith: store.Name + "/hooks#key"})
	return entry
}

// secretRevert goes back one version, or first stores a value.
func (g *Generator) secretRevert() fsm.Entry {
	s := row(g, list(fsm.Secrets, g.view))
	if s == nil || s.Version == 1 && !g.chance(4) {
		return g.secret()
	}
	former := *s
	former.Version--
	return fsm.RevertSecret.Entry(fsm.SecretRevert{Former: former, Revision: g.revision(s.Modified)})
}
