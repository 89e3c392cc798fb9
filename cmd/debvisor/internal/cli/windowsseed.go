package cli

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
)

const (
	windowsUser = "Administrator"
	// guestSettingsVersion is the cluster version that brings password secrets and the physical slots of NICs.
	guestSettingsVersion = 5
)

// newSecret is a value that vm create stores for the VM's seed.
type newSecret struct {
	purpose     string // in its name
	description string
	value       []byte
	refer       func(seed *api.CloudInit, secret string)
}

// chooseDialect leaves a cluster that cannot store a password secret to its warning about the hash.
func (f *seedFlags) chooseDialect(ctx context.Context, c *client.Client, system string) error {
	if !strings.EqualFold(system, api.OSWindows) || !f.ask && f.passwordFile == "" {
		return nil
	}
	server, err := c.Version(ctx)
	f.windows = err == nil && server.ClusterVersion >= guestSettingsVersion
	return err
}

func (f *seedFlags) keepWindowsPassword(user int, password string) error {
	if err := api.CheckSeedPassword("password", password, api.OSWindows); err != nil {
		return err
	}
	refer := func(seed *api.CloudInit, secret string) { seed.Users[user].PasswordSecret = secret }
	f.secrets = append(f.secrets, newSecret{purpose: "password", description: "Windows password", value: []byte(password), refer: refer})
	return nil
}

// readUnattend keeps the file's bytes, because its XML declaration names their encoding.
func (f *seedFlags) readUnattend() error {
	if f.unattend == "" {
		return nil
	}
	file, err := os.Open(f.unattend)
	if err != nil {
		return fmt.Errorf("--unattend: %w", err)
	}
	defer func() { _ = file.Close() }() // it was only read
	raw, err := io.ReadAll(io.LimitReader(file, api.SecretValueMax+1))
	if err != nil {
		return fmt.Errorf("--unattend: %w", err)
	}
	if len(raw) > api.SecretValueMax {
		return api.Invalid("--unattend", "is too large").Allow("at most %s", api.FormatSize(api.SecretValueMax))
	}
	if err := api.CheckUnattend("--unattend", raw); err != nil {
		return err
	}
	refer := func(seed *api.CloudInit, secret string) { seed.UnattendSecret = secret }
	f.secrets = append(f.secrets, newSecret{purpose: "unattend", description: "Windows answer file", value: raw, refer: refer})
	return nil
}

// announceSecrets completes a plan, which cannot refer to secrets that do not exist yet.
func (f *seedFlags) announceSecrets(a *app, cmd *cobra.Command) {
	for _, s := range f.secrets {
		if cmd.Flags().Changed("plan") && !a.structured() {
			a.notef("the %s will be stored in a new secret", s.description)
		}
	}
}

// storeSecrets gives each a random suffix, because a VM with the same name in the trash or a backup may still need its own.
func (f *seedFlags) storeSecrets(ctx context.Context, a *app, c *client.Client, vm *api.VM) error {
	const randomChars = 6
	for _, s := range f.secrets {
		suffix := "-" + s.purpose + "-" + strings.ToLower(rand.Text()[:randomChars])
		name := vmsource.Shorten(vm.Name, len(suffix)) + suffix
		put := api.SecretPut{Value: s.value, Description: s.description + " of vm " + vm.Name}
		if _, err := c.PutSecret(ctx, vm.Tenant, name, put, true); err != nil {
			return err
		}
		s.refer(vm.CloudInit, name)
		if !a.structured() {
			a.notef("secret %s created", name)
		}
	}
	return nil
}
