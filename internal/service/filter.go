package service

import (
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// Filter reports whether a reader may see an object; Caller.Sees is one. It judges a message by the objects that the message
// carries. A text is replaced as a whole, because the gaps in an edited one could reveal a name.
type Filter func(kind, key string) bool

// Hidden returns the kind of the first object, given as KIND/KEY, that the reader may not see; empty: all are visible.
func (sees Filter) Hidden(objects ...string) string {
	for _, object := range objects {
		kind, key, _ := strings.Cut(object, "/")
		if !sees(kind, key) {
			return kind
		}
	}
	return ""
}

// Refusal returns a refusal as the reader may see it. It is the same pointer if nothing is hidden, and otherwise a copy.
func (sees Filter) Refusal(e *api.Error) *api.Error {
	if e == nil {
		return nil
	}
	out := *e
	out.Details = slices.Clone(e.Details)
	for i, detail := range e.Details {
		out.Details[i] = sees.Refusal(detail)
	}
	kind := sees.Hidden(e.Objects...)
	if kind == "" || kind == api.KindAPIKey && e.Kind == api.KindSecret { // an admin has stored that key there for the reader
		if slices.Equal(out.Details, e.Details) {
			return e
		}
		return &out
	}
	out.Message = "is blocked by " + unnamed(kind)
	out.Allowed = ""
	out.Next = "ask an administrator"
	out.Objects = nil
	out.Command = nil
	out.Hint = ""
	out.MessageHint = ""
	if slices.Contains(e.Objects, e.Kind+"/"+e.Key) {
		out.Kind = ""
		out.Key = ""
		out.Message = "the change " + out.Message
	}
	return &out
}

func unnamed(kind string) string {
	if kind == api.KindVM {
		return "a VM that you may not read"
	}
	noun := strings.NewReplacer("_", " ", "api", "API", "acme", "ACME", "dns", "DNS", "ldap", "LDAP", "oidc", "OIDC").Replace(kind)
	if strings.IndexAny(noun, "aeioALO") == 0 {
		return "an " + noun + " that you may not read"
	}
	return "a " + noun + " that you may not read"
}

// ShownTo returns a condition that is visible to a reader, without any advice that names a hidden object. The user of a tenant is
// not told to repair a node, a pool or the cluster.
func (c *Condition) ShownTo(reader Caller) *Condition {
	shown := *c.advisedFor(reader)
	manual := shown.manual
	if manual.Hint == "" || manual.Text != shown.Advice.Manual {
		manual = cmdline.Stored(shown.Advice.Manual)
	}
	shown.Advice.Hint = manual.Hint
	shown.Advice.ManualCommand = manual.Command
	shown.Hint = cmdline.Stored(shown.Reason).Hint // it may quote the report of a node
	return &shown
}

func (c *Condition) advisedFor(reader Caller) *Condition {
	shown := *c
	advised := c.Advised()
	if advised.Key != "" && !reader.Sees(advised.Kind, advised.Key) {
		return shown.Instead(Advice{Manual: "Ask an administrator, because the next step concerns " + unnamed(advised.Kind) + "."})
	}
	if c.State != api.ConditionFailing || c.Advice.Command != "" || !reader.TenantBound() {
		return c
	}
	kind, name, _ := strings.Cut(c.CausedBy, "/")
	switch {
	case kind == api.KindNode && c.Code == api.EventVMDown:
		return shown.Manually("Ask an administrator to bring node %s back. Once they have confirmed that it stays off, the VM restarts "+
			"elsewhere if its disks are shared. Otherwise you can then recover it, if it has a backup or a standby.", name)
	case kind == api.KindNode || kind == api.KindPool || kind == authz.KindCluster:
		return shown.Manually("Ask an administrator to repair %s %s, which is the cause.", kind, name)
	}
	return c
}

// Objects lists what the reason describes besides the condition's own object, as KIND/KEY. A key without a name stands for
// all objects of its kind.
func (c *Condition) Objects() (objects []string) {
	for _, named := range c.Names {
		objects = append(objects, named.Kind+"/"+named.Key)
	}
	if kind, ok := api.LookupKind(c.Reveals); ok {
		objects = append(objects, kind.Name+"/"+kind.Key(c.OwningTenant(), ""))
	}
	return objects
}
