package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

const rootLong = `debvisor manages a cluster of Debian hosts that run VMs on KVM or Xen, with
live migration, high availability (HA), backups and disaster recovery.

Getting started:
  debvisor init             create a cluster on the first host
  debvisor join TOKEN@HOST  add another host, with the token that init printed
  debvisor agent            run the node; needed on every host
  debvisor apply -f FILE    create the VMs that an HCL file declares
  debvisor dev              run a test cluster on a single host

Most commands that change the cluster accept --plan for a dry run.

Environment:
  DEBVISOR_ADDR      nodes to connect to, e.g. node1:7443,node2:7443
  DEBVISOR_TIMEOUT   request timeout, including retries (default 15s)
  DEBVISOR_CACERT    file with the cluster's CA certificate
  DEBVISOR_KEY       API key; not needed after debvisor login
  DEBVISOR_KEY_FILE  file with the API key, instead of DEBVISOR_KEY
  DEBVISOR_CERT      file with a client certificate and its private key; used
                     when no API key is set
  NO_COLOR           set to any value to disable colors

` + statusHelp

// groupNode is the group of the commands that act on this host, and not on a cluster or region.
const groupNode = "This host"

func rootCommand(a *app) *cobra.Command {
	root := &cobra.Command{
		Use:           "debvisor",
		Short:         "Manage a cluster of Debian hosts that run VMs on KVM or Xen",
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
	root.Flags().Bool("version", false, "show the version")
	flags := root.PersistentFlags()
	flags.StringVarP(&a.format, "output", "o", formatTable, "output format: table, wide, json or yaml")
	flags.StringVar(&a.tenant, "tenant", "", `tenant to operate on (default "default")`)
	flags.StringVar(&a.addr, "addr", "", "nodes to connect to, as HOST:PORT,HOST:PORT (default $DEBVISOR_ADDR)")
	flags.StringVar(&a.region, "region", "", "run the command in this region (default: the local region)")
	_ = root.RegisterFlagCompletionFunc("region", a.completeNames(regions()))
	_ = root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(formats(), cobra.ShellCompDirectiveNoFileComp))
	_ = root.RegisterFlagCompletionFunc("tenant", a.completeNames(tenants()))

	addCommands(a, root)
	finishRoot(a, root)
	root.SetUsageTemplate(wrapUsage(root.UsageTemplate(), a.width))
	return root
}

// addCommands adds the commands in the groups of "help all".
func addCommands(a *app, root *cobra.Command) {
	inGroup(root, "Virtual machines",
		vmCommand(a), imageCommand(a), volumeCommand(a), appCommand(a), catalogCommand(a), hostDeviceCommand(a), devicePoolCommand(a),
		taskCommand(a))
	inGroup(root, "Storage and networks",
		poolCommand(a), networkCommand(a), firewallCommand(a), forwardCommand(a), dnsCommand(a))
	inGroup(root, "Backups and disaster recovery",
		vmBackupCommand(a), backupPolicyCommand(a), backupStoreCommand(a), trashCommand(a), replicationCommand(a),
		failoverCommand(a), regionCommand(a))
	inGroup(root, "Monitoring",
		healthCommand(a), topCommand(a), alertCommand(a), onCallCommand(a), notificationsCommand(a), metricCommand(a),
		baselineCommand(a), anomalyCommand(a), trendCommand(a), monitoringCommand(a), systemCommand(a), integrationCommand(a))
	inGroup(root, "Troubleshooting and history",
		diagnoseCommand(a), whyCommand(a), eventsCommand(a), historyCommand(a), diffCommand(a), revertCommand(a), traceCommand(a),
		runbookCommand(a), proposalCommand(a), supportBundleCommand(a))
	inGroup(root, "Configuration files (HCL) and automation",
		planCommand(a), applyCommand(a), destroyCommand(a), jobCommand(a), ownerCommand(a), pluginCommand(a), flagCommand(a),
		inventoryCommand(a), mcpCommand(a))
	inGroup(root, "Cluster and high availability (HA)",
		clusterCommand(a), nodeCommand(a), balanceCommand(a), simulateCommand(a), drillCommand(a), standbyCommand(a), boardCommand(a),
		upgradeCommand(a), hostConfigCommand(a), hostNetworkCommand(a))
	inGroup(root, "Your account",
		loginCommand(a), logoutCommand(a), whoAmICommand(a), passwordCommand(a), factorCommand(a), preferencesCommand(a),
		canCommand(a), whyDeniedCommand(a))
	inGroup(root, "Users and access",
		tenantCommand(a), userCommand(a), roleCommand(a), policyCommand(a), keyCommand(a), sessionCommand(a), oidcCommand(a), ldapCommand(a))
	inGroup(root, "Secrets and certificates",
		secretCommand(a), secretStoreCommand(a), secretHookCommand(a), certificateCommand(a), acmeCertificateCommand(a),
		serviceCertificateCommand(a))
	inGroup(root, "Audit, cost and licenses",
		auditCommand(a), securityCommand(a), complianceCommand(a), costCommand(a), budgetCommand(a), licenseCommand(a),
		softwareLicenseCommand(a), vulnCommand(a))
	inGroup(root, groupNode,
		devCommand(a), initCommand(a), joinCommand(a), agentCommand(a), localCommand(a), recoverCommand(a), resetCommand(a),
		supervisorCommand(a), doctorCommand(a))
	root.AddCommand(guardCommand(), simGuestCommand(), simWatchdogCommand(), hostHelperCommand())
	root.AddCommand(versionCommand(a), manualCommand())
}

func finishRoot(a *app, root *cobra.Command) {
	addStandardVerbs(a, root, settables())
	addHabitAliases(root)
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	shortenHelp(a, root)
	finishCommands(root)
}

// wrapUsage changes cobra's usage template so that it wraps the flags, and breaks its last sentence
// where a long command path would push that past 80 columns.
func wrapUsage(template string, width int) string {
	return strings.NewReplacer(
		".FlagUsages", fmt.Sprintf(".FlagUsagesWrapped %d", width),
		"information about a command", "information{{if gt (len .CommandPath) 19}}\n{{else}} {{end}}about a command",
	).Replace(template)
}

func inGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
	for _, c := range commands {
		c.GroupID = title
		root.AddCommand(c)
	}
}

// borrowedExample is the example of a command that cobra brings along.
func borrowedExample(path string) string {
	switch path {
	case "debvisor help":
		return "  debvisor help vm create\n  debvisor help all"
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
			sub.RunE = group
			sub.Args = cobra.ArbitraryArgs
			annotate(sub, groupAnnotation, "true")
		}
		finishCommands(sub)
	}
}
