package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// flagUse is what a command does with a global flag. A test gives each flag to each command, and compares its requests with this.
type flagUse int

const (
	flagRefused flagUse = iota
	flagUsed
	flagHarmless // accepted, so that an alias can set it, because nobody would expect another result
)

// Each entry of these lists also stands for the commands below it.
var (
	// aboutProgram are the same for every cluster, region and tenant.
	aboutProgram = []string{"completion", "help"}
	// sameForAllTenants concern the caller's account, list the infrastructure, or name a task, which is unique in the cluster.
	sameForAllTenants = []string{"backup-store list", "cluster status", "login", "logout", "mfa codes", "mfa confirm", "mfa disable",
		"mfa enable", "node list", "password", "pool list", "preferences", "task show", "task wait", "version", "whoami"}
	// fileCommands work only on the files that they are given.
	fileCommands = []string{"anomaly replay", "backup extract", "catalog build", "host-config profile", "installer check", "license issue",
		"license keygen", "license verify", "vuln match"}
	// hostCommands act on this host, whichever cluster --addr names.
	hostCommands = []string{"agent", "cluster restore", "dev", "host-config check-ssh", "host-network cancel", "init", "installer", "join",
		"local", "recover", "reset", "supervisor"}
	// ownRegionCommands connect to a cluster, but cannot be forwarded to another region.
	ownRegionCommands = []string{"doctor", "login", "logout", "security scan", "selftest"}
)

// tenantLimits names the flag that --tenant sets in the commands that create a cluster-wide object with permissions.
var tenantLimits = map[string]string{"key create": "tenant-only", "role create": "tenants", "user create": "tenant-only"}

// useOfFlag refuses --tenant unless a list says otherwise. Every command with a client uses --addr and --region.
func useOfFlag(cmd *cobra.Command, name string) flagUse {
	words := strings.Fields(shortPath(cmd))
	switch {
	case cmd.Annotations[groupAnnotation] != "", !cmd.HasParent(), cmdline.Under(words, aboutProgram):
		return flagHarmless
	case name == "tenant" && cmdline.TakesTenant(words):
		return flagUsed
	case name == "tenant" && cmdline.Under(words, sameForAllTenants):
		return flagHarmless
	case name == "tenant":
		return flagRefused
	case name == "output":
		return flagUsed
	case cmdline.Under(words, fileCommands):
		return flagHarmless
	case cmd.Hidden, cmdline.Under(words, hostCommands), name == "region" && cmdline.Under(words, ownRegionCommands):
		return flagRefused
	}
	return flagUsed
}

// checkGlobalFlag refuses a global flag that the command would ignore.
func (a *app) checkGlobalFlag(cmd *cobra.Command, f *pflag.Flag) error {
	switch use := useOfFlag(cmd, f.Name); {
	case f.Name == "tenant" && use == flagUsed:
		return a.checkTenant(cmd)
	case f.Name == "region" && use == flagUsed && a.region != "":
		if err := api.CheckName("--region", a.region); err != nil {
			return err
		}
		return nil
	case use != flagRefused || f.Value.String() == "":
		return nil
	case f.Name != "tenant" && cmdline.Under(strings.Fields(shortPath(cmd)), hostCommands):
		return usage(cmd, "this command acts on the local host and does not accept --%s", f.Name)
	case f.Name != "tenant":
		return usage(cmd, "this command acts only on the cluster that it connects to and does not accept --%s", f.Name)
	}
	for _, own := range []string{"tenant-only", "tenants"} {
		if cmd.Flags().Lookup(own) != nil {
			return usage(cmd, "this command does not accept --tenant; to name tenants, use --%s", own)
		}
	}
	return usage(cmd, "this command cannot be limited to a tenant and does not accept --tenant; omit it")
}

// checkTenant refuses what would override --tenant, and passes it on to the flag in tenantLimits.
func (a *app) checkTenant(cmd *cobra.Command) error {
	if a.tenant == "" {
		return emptyFlag(cmd, "tenant")
	}
	if all, _ := cmd.Flags().GetBool("all-tenants"); all {
		return usage(cmd, "--tenant and --all-tenants cannot be used together")
	}
	limit := cmd.Flags().Lookup(tenantLimits[shortPath(cmd)])
	switch {
	case limit == nil:
		return nil
	case !limit.Changed:
		if err := api.CheckName("--tenant", a.tenant); err != nil {
			return err
		}
		return cmd.Flags().Set(limit.Name, a.tenant)
	case !slices.Equal(limit.Value.(pflag.SliceValue).GetSlice(), []string{a.tenant}):
		return usage(cmd, "--tenant and --%s name different tenants; use only --%[1]s", limit.Name)
	}
	return nil
}
