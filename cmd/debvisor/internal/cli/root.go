package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

const rootLong = `debvisor turns Debian machines into one cloud.

On the first host: debvisor init, then debvisor agent. On every other: the
debvisor join that init printed, then debvisor agent. From anywhere: describe
VMs in a file and debvisor apply it. To try all of it on one machine:
debvisor dev.

Environment:
  DEBVISOR_ADDR      nodes to talk to, as node1:7443,node2:7443
  DEBVISOR_TIMEOUT   of a request, tries on every address included; 15s
  DEBVISOR_CACERT    file with the CA certificate of the cluster
  DEBVISOR_KEY       API key; or DEBVISOR_KEY_FILE, a file that holds it; or
                     neither, after debvisor login
  DEBVISOR_CERT      file with the certificate of a user and its key, which says
                     who asks where no key is set
  NO_COLOR           any value: no colours

` + statusHelp

// The groups under which help lists the commands.
const (
	groupFiles   = "files"
	groupObjects = "objects"
	groupCluster = "cluster"
	groupNode    = "node"
)

func rootCommand(a *app) *cobra.Command {
	root := &cobra.Command{
		Use:           "debvisor",
		Short:         "One cloud from Debian machines",
		Long:          rootLong,
		Example:       "  debvisor plan -f shop.hcl\n  debvisor apply -f shop.hcl\n  debvisor vm list --watch",
		Version:       version,
		SilenceUsage:  true,
		SilenceErrors: true,
		RunE:          group,
		Args:          cobra.ArbitraryArgs,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if err := a.checkRegion(cmd); err != nil {
				return err
			}
			return a.checkFormat(cmd)
		},
	}
	root.SetIn(a.in)
	root.SetOut(a.out)
	root.SetErr(a.errOut)
	root.SetFlagErrorFunc(flagError)
	root.SetVersionTemplate("debvisor {{.Version}}\n")
	root.Flags().Bool("version", false, "the same as debvisor version")
	root.AddGroup(
		&cobra.Group{ID: groupFiles, Title: "Files that describe what you want:"},
		&cobra.Group{ID: groupObjects, Title: "Objects:"},
		&cobra.Group{ID: groupCluster, Title: "The cluster and what happened in it:"},
		&cobra.Group{ID: groupNode, Title: "This machine as a node:"},
	)
	flags := root.PersistentFlags()
	flags.StringVarP(&a.format, "output", "o", formatTable, "table, wide, json or yaml")
	flags.StringVar(&a.tenant, "tenant", "", `tenant (default "default")`)
	flags.StringVar(&a.addr, "addr", "", "nodes to talk to, as host:port,host:port (default $DEBVISOR_ADDR)")
	flags.StringVar(&a.region, "region", "", "Run the command in this region (default: the local one)")
	_ = root.RegisterFlagCompletionFunc("region", a.completeNames(regions()))
	_ = root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(formats(), cobra.ShellCompDirectiveNoFileComp))
	_ = root.RegisterFlagCompletionFunc("tenant", a.completeNames(tenants()))

	inGroup(root, groupFiles, planCommand(a), applyCommand(a), destroyCommand(a))
	inGroup(root, groupObjects, vmCommand(a), imageCommand(a), networkCommand(a), firewallCommand(a), poolCommand(a),
		jobCommand(a),
		vmBackupCommand(a), backupPolicyCommand(a), backupStoreCommand(a),
		replicationCommand(a), failoverCommand(a),
		flagCommand(a),
		volumeCommand(a), trashCommand(a),
		tenantCommand(a), userCommand(a), oidcCommand(a), sessionCommand(a), factorCommand(a), secretCommand(a), secretStoreCommand(a), secretHookCommand(a), boardCommand(a), certificateCommand(a), keyCommand(a), roleCommand(a), taskCommand(a))
	inGroup(root, groupCluster, clusterCommand(a), nodeCommand(a), balanceCommand(a), simulateCommand(a), drillCommand(a), topCommand(a), eventsCommand(a), whyCommand(a), historyCommand(a),
		diffCommand(a), revertCommand(a), auditCommand(a), canCommand(a), whyDeniedCommand(a), policyCommand(a),
		loginCommand(a), logoutCommand(a), whoAmICommand(a), passwordCommand(a), preferencesCommand(a), notificationsCommand(a))
	inGroup(root, groupCluster, alertCommand(a), onCallCommand(a), baselineCommand(a), trendCommand(a), regionCommand(a))
	inGroup(root, groupCluster, traceCommand(a), integrationCommand(a))
	inGroup(root, groupCluster, upgradeCommand(a), costCommand(a), budgetCommand(a))
	inGroup(root, groupCluster, hostConfigCommand(a))
	inGroup(root, groupObjects, licenseCommand(a), softwareLicenseCommand(a))
	inGroup(root, groupCluster, anomalyCommand(a), monitoringCommand(a))
	inGroup(root, groupCluster, metricCommand(a), systemCommand(a))
	root.AddCommand(guardCommand(), simGuestCommand(), simWatchdogCommand())
	root.AddCommand(hostHelperCommand())
	inGroup(root, groupNode, devCommand(a), initCommand(a), joinCommand(a), agentCommand(a), localCommand(a),
		recoverCommand(a), resetCommand(a), supervisorCommand(a), doctorCommand(a))
	root.AddCommand(versionCommand(a), manualCommand())
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	finishCommands(root)
	root.SetUsageTemplate(strings.NewReplacer(
		".FlagUsages", fmt.Sprintf(".FlagUsagesWrapped %d", a.width), "for more information about a command", "tells more about one",
	).Replace(root.UsageTemplate()))
	return root
}

func inGroup(root *cobra.Command, id string, commands ...*cobra.Command) {
	for _, c := range commands {
		c.GroupID = id
		root.AddCommand(c)
	}
}

// borrowedExample is the example of a command that cobra brings along.
func borrowedExample(path string) string {
	switch path {
	case "debvisor help":
		return "  debvisor help vm create"
	case "debvisor completion":
		return "  debvisor completion bash > /etc/bash_completion.d/debvisor"
	case "debvisor completion bash":
		return "  source <(debvisor completion bash)\n  debvisor completion bash > /etc/bash_completion.d/debvisor"
	case "debvisor completion zsh":
		return "  debvisor completion zsh > \"${fpath[1]}/_debvisor\""
	case "debvisor completion fish":
		return "  debvisor completion fish > ~/.config/fish/completions/debvisor.fish"
	case "debvisor completion powershell":
		return "  debvisor completion powershell | Out-String | Invoke-Expression"
	}
	return ""
}

// finishCommands gives every command what all have: its exit statuses in the
// help, and an error for a subcommand that does not exist.
func finishCommands(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		if sub.Long == "" {
			sub.Long = sub.Short + "."
		}
		if sub.Example == "" {
			sub.Example = borrowedExample(sub.CommandPath())
		}
		sub.Long += "\n\n" + statusHelp
		if sub.HasSubCommands() && sub.RunE == nil {
			sub.RunE, sub.Args = group, cobra.ArbitraryArgs
		}
		finishCommands(sub)
	}
}
