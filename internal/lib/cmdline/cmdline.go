// Package cmdline builds the commands that debvisor advises. A command is a list of words until Quote writes it for a shell.
package cmdline

import (
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// Command is a command of the CLI. The zero value is no command.
type Command struct {
	Words   []string         // without the program's name and the tenant
	Tenant  string           // empty: the default one
	Request api.AdviceAction // does the same; zero: there is no single request
	Lossy   bool             // it can lose writes, and accepts --plan
	VM      string           // key of a VM that it names, if that may differ from the object that it is advised for
}

// New splits a format into words, and then fills in its verbs, each with one argument. So no value can become several words.
func New(format string, args ...any) Command { return Command{}.With(format, args...) }

// With appends words as New does. It drops the request, which would no longer do the same.
func (c Command) With(format string, args ...any) Command {
	c.Words = slices.Clone(c.Words)
	c.Request = api.AdviceAction{}
	for word := range strings.FieldsSeq(format) {
		verbs := min(strings.Count(word, "%"), len(args))
		c.Words = append(c.Words, fmt.Sprintf(word, args[:verbs]...))
		args = args[verbs:]
	}
	return c
}

// In sets the tenant of the command and of its request, unless the command takes none.
func (c Command) In(tenant string) Command {
	if tenant == api.DefaultTenant || !TakesTenant(c.Words) {
		tenant = ""
	}
	c.Tenant = tenant
	if c.Request.Path != "" {
		c.Request.Tenant = tenant
	}
	return c
}

// For marks a command that names a VM, and sets its tenant.
func (c Command) For(vm *api.VM) Command {
	c.VM = api.Key(vm.Tenant, vm.Name)
	return c.In(vm.Tenant)
}

// LosingWrites marks a command that needs a person's decision.
func (c Command) LosingWrites() Command {
	c.Lossy = true
	return c
}

// Parts is the command as the API shows it.
func (c Command) Parts() *api.AdviceParts { return &api.AdviceParts{Words: c.Words, Tenant: c.Tenant} }

// String is the complete line for a shell; empty for no command.
func (c Command) String() string {
	if len(c.Words) == 0 {
		return ""
	}
	if c.Tenant != "" {
		c = c.With("--tenant %s", c.Tenant)
	}
	return "debvisor " + Quote(c.Words...)
}

// Quote joins arguments so that a POSIX shell reads exactly those.
func Quote(words ...string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:,@%+="
	quoted := make([]string, len(words))
	for i, word := range words {
		if word == "" || strings.Trim(word, plain) != "" {
			word = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
		quoted[i] = word
	}
	return strings.Join(quoted, " ")
}
