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
  debvisor dev --dir DIR    run a test cluster on a single host

Most commands that change the cluster accept --plan for a dry run. Every
command accepts --yes, which skips its confirmation if it has one.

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

// rootCommand builds the whole tree of commands.
func rootCommand(a *app) *cobra.Command { return buildRoot(a, "") }

// rootFor builds only the branch that a command line names, because the whole tree takes longer than most commands.
// Aliases, leading flags, help, typos and the completion of the first word get the whole tree.
func rootFor(a *app, args []string) *cobra.Command {
	if len(args) > 2 && args[0] == cobra.ShellCompRequestCmd {
		args = args[1:]
	}
	for _, g := range commandGroups() {
		if len(args) > 0 && g.commands[args[0]] != nil {
			return buildRoot(a, args[0])
		}
	}
	return rootCommand(a)
}

func buildRoot(a *app, only string) *cobra.Command {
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
			a.risks.readFlags(cmd)
			a.prepareImpliedTenant(cmd)
			a.consents.yes, _ = cmd.Flags().GetBool("yes") // every command has it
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
	flags.StringVar(&a.tenant, "tenant", "", `tenant to use (default: your only one, or "default")`)
	flags.StringVar(&a.addr, "addr", "", "nodes to connect to, as HOST:PORT,HOST:PORT (default $DEBVISOR_ADDR)")
	flags.StringVar(&a.region, "region", "", "run the command in this region (default: the local region)")
	_ = root.RegisterFlagCompletionFunc("region", a.completeNames(regions()))
	_ = root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(formats(), cobra.ShellCompDirectiveNoFileComp))
	_ = root.RegisterFlagCompletionFunc("tenant", a.completeNames(tenants()))

	addCommands(a, root, only)
	addStandardVerbs(a, root, settables(), only)
	finishRoot(a, root)
	root.SetUsageTemplate(wrapUsage(root.UsageTemplate(), a.width))
	return root
}

// builders create top-level commands, by name.
type builders map[string]func(*app) *cobra.Command

// commandGroup is a group of "help all".
type commandGroup struct {
	title    string
	commands builders
}

func commandGroups() []commandGroup {
	return []commandGroup{
		{"Virtual machines", builders{
			"vm": vmCommand, "image": imageCommand, "volume": volumeCommand, "app": appCommand, "catalog": catalogCommand,
			"device": hostDeviceCommand, "device-pool": devicePoolCommand, "task": taskCommand, "vsphere": vsphereCommand,
		}},
		{"Storage and networks", builders{
			"pool": poolCommand, "network": networkCommand, "firewall": firewallCommand, "forward": forwardCommand,
			"dns": dnsCommand,
		}},
		{"Backups and disaster recovery", builders{
			"backup": vmBackupCommand, "backup-policy": backupPolicyCommand, "backup-store": backupStoreCommand,
			"trash": trashCommand, "replication": replicationCommand, "failover": failoverCommand, "region": regionCommand,
		}},
		{"Monitoring", builders{
			"health": healthCommand, "top": topCommand, "alert": alertCommand, "oncall": onCallCommand,
			"notifications": notificationsCommand, "metric": metricCommand, "baseline": baselineCommand, "anomaly": anomalyCommand,
			"trend": trendCommand, "monitoring": monitoringCommand, "system": systemCommand, "integration": integrationCommand,
			"destination": destinationCommand,
		}},
		{"Troubleshooting and history", builders{
			"diagnose": diagnoseCommand, "why": whyCommand, "events": eventsCommand, "history": historyCommand,
			"diff": diffCommand, "revert": revertCommand, "trace": traceCommand, "runbook": runbookCommand,
			"proposal":       proposalCommand,
			"support-bundle": supportBundleCommand,
		}},
		{"Configuration files (HCL) and automation", builders{
			"plan": planCommand, "apply": applyCommand, "destroy": destroyCommand, "export": exportConfigCommand,
			"job": jobCommand, "owner": ownerCommand,
			"plugin": pluginCommand, "flag": flagCommand, "inventory": inventoryCommand, "mcp": mcpCommand,
		}},
		{"Cluster and high availability (HA)", builders{
			"cluster": clusterCommand, "node": nodeCommand, "balance": balanceCommand, "simulate": simulateCommand,
			"drill": drillCommand, "standby": standbyCommand, "bmc": boardCommand, "upgrade": upgradeCommand,
			"host-config": hostConfigCommand, "host-network": hostNetworkCommand,
		}},
		{"Your account", builders{
			"login": loginCommand, "logout": logoutCommand, "whoami": whoAmICommand, "password": passwordCommand,
			"mfa": factorCommand, "preferences": preferencesCommand, "can-i": canCommand, "why-denied": whyDeniedCommand,
		}},
		{"Users and access", builders{
			"tenant": tenantCommand, "user": userCommand, "role": roleCommand, "policy": policyCommand, "key": keyCommand,
			"session": sessionCommand, "oidc": oidcCommand, "ldap": ldapCommand,
		}},
		{"Secrets and certificates", builders{
			"secret": secretCommand, "secret-store": secretStoreCommand, "secret-hook": secretHookCommand,
			"certificate": certificateCommand, "acme-cert": acmeCertificateCommand, "service-cert": serviceCertificateCommand,
		}},
		{"Audit, cost and licenses", builders{
			"audit": auditCommand, "security": securityCommand, "compliance": complianceCommand, "cost": costCommand,
			"budget": budgetCommand, "license": licenseCommand, "software-license": softwareLicenseCommand, "vuln": vulnCommand,
		}},
		{groupNode, builders{
			"dev": devCommand, "init": initCommand, "join": joinCommand, "agent": agentCommand, "local": localCommand,
			"recover": recoverCommand, "reset": resetCommand, "supervisor": supervisorCommand, "doctor": doctorCommand,
			"selftest": selftestCommand, "installer": installerCommand,
		}},
		{"", builders{"version": versionCommand}},
	}
}

// addCommands adds one top-level command, or all of them if only is empty.
func addCommands(a *app, root *cobra.Command, only string) {
	for _, g := range commandGroups() {
		if g.title != "" {
			root.AddGroup(&cobra.Group{ID: g.title, Title: g.title + ":"})
		}
		for name, build := range g.commands {
			if only == "" || name == only {
				cmd := build(a)
				cmd.GroupID = g.title
				root.AddCommand(cmd)
			}
		}
	}
	root.AddCommand(guardCommand(), simGuestCommand(), simWatchdogCommand(), hostHelperCommand(), manualCommand())
	root.AddCommand(writeBarrierCommand(), heartbeatCommand())
}

func finishRoot(a *app, root *cobra.Command) {
	addHabitAliases(root)
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	shortenHelp(a, root)
	finishCommands(root)
	acceptYes(a, root)
	offerClearFilter(root)
}

// wrapUsage changes cobra's usage template so that it wraps the flags, and breaks its last sentence
// where a long command path would push that past 80 columns.
func wrapUsage(template string, width int) string {
	addFlagHelp()
	return strings.NewReplacer(
		".LocalFlags.FlagUsages", fmt.Sprintf("flagHelp .LocalFlags %d", width),
		".InheritedFlags.FlagUsages", fmt.Sprintf("flagHelp .InheritedFlags %d", width),
		"information about a command", "information{{if gt (len .CommandPath) 19}}\n{{else}} {{end}}about a command",
	).Replace(template)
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
