package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// habitAliases are names from other hypervisors that mean the same as a command.
var habitAliases = map[string][]string{
	"vm stop": {"shutdown"}, "vm restart": {"reboot"}, "vm pause": {"suspend"}, "vm resume": {"unpause"}, "vm label": {"tag"},
	"vm show": {"info", "status", "config"}, "vm console": {"terminal"}, "vm clone": {"copy"}, "vm snapshot revert": {"rollback", "restore"},
	"vm disk resize": {"grow"}, "volume grow": {"resize"}, "vm disk attach": {"add"}, "vm nic attach": {"add"}, "pool": {"storage"},
	"node drain": {"evacuate"}, "replication": {"recovery-plan"}, "secret put": {"set"}, "baseline update": {"set"},
	"region add": {"create"},
}

// topics are words that people try as commands, with the commands that they are looking for.
var topics = map[string]string{
	"ha":   "vm set --ha, cluster status, standby, simulate and drill",
	"rbac": "role, user and can-i", "sso": "oidc and login", "2fa": "mfa", "ipmi": "bmc",
	"qm": "vm", "pvecm": "cluster and node", "pvesm": "pool", "pvesr": "standby",
	"vmware": "vsphere", "vcenter": "vsphere", "esxi": "vsphere",
	"vzdump": "backup create", "host": "node", "status": "cluster status",
	"launch": "vm create", "list": "vm list", "start": "vm start", "stop": "vm stop", "ssh": "vm ssh", "console": "vm console",
	"snapshot": "vm snapshot", "disk": "vm disk and volume", "iso": "image create --file and vm create --cdrom", "import": "vm import",
	"ls": "vm list, node list, or list of another kind", "get": showHint, "describe": showHint, "show": showHint, "inspect": showHint,
	"logs": logHint, "log": logHint,
	"migrate": "vm migrate", "quota": "tenant set and tenant usage", "project": "tenant", "template": "image create --from-vm",

	"vm template": "image create NAME --from-vm VM", "vm resize": "vm disk resize VM DISK --size SIZE, and vm set --memory",
	"vm rollback": "vm snapshot revert", "vm backup": "backup create", "vm restore": "backup restore and trash restore",
	"vm destroy": "vm delete, and vm stop --force", "vm kill": "vm stop --force", "vm poweroff": "vm stop --force",
	"vm reset": "vm restart --force", "vm edit": "vm set", "vm update": "vm set", "vm move": "vm migrate", "vm exec": "vm ssh",
	"vm move-disk": "volume move", "firewall add": "firewall set --add-ingress", "network edit": "network set",
	"vm top": "top", "node top": "top", "pool top": "top",
	"vm vnc": "vm console", "vm disk move": "volume move", "vm disk import": "image create --file, then vm disk attach --image",
	"vm disk delete": "vm disk detach --delete", "vm disk remove": "vm disk detach", "vm nic remove": "vm nic detach",

	"node add": joinHint, "node create": joinHint, "node join": joinHint, "cluster add": joinHint, "cluster join": joinHint,
	"cluster create": "init", "cluster init": "init", "node maintenance": "node drain and node uncordon",
	"node restart": "node reboot", "node journal": "node log --source debvisor", "node shutdown": "node drain, then shut down the host",
	"pool add": "pool create", "pool status": "pool list", "network add": "network create", "user add": "user create",
	"secret create": "secret put",
	"image import":  "image create", "image download": "image create --url, and image catalog",
}

// flagHints are flags that people try, by command, with what they are looking for.
var flagHints = map[string]string{
	"vm create --iso": "--cdrom", "vm create --cores": "--cpus", "vm create --tags": "--label", "vm set --cores": "--cpus",
	"vm set --tags": "vm label", "vm set --name": "vm rename", "vm set --cdrom": "vm cdrom insert", "vm set --firewall": "vm nic set",
	"vm set --protection": "vm protect", "vm migrate --target": "--to", "backup-store create --dir": "--url",
	"tenant create --quota-vms": "tenant set", "tenant create --quota-cpus": "tenant set", "tenant create --quota-memory": "tenant set",
	"vm create --onboot": onBootHint, "vm set --onboot": onBootHint, "vm create --autostart": onBootHint, "vm set --autostart": onBootHint,
}

const (
	showHint = "vm list, vm show NAME and why vm/NAME, or the same for another kind"
	logHint  = "vm log NAME for a guest's console, node log NAME for a host, and audit list"
)

// verbHabits are verbs of other tools, with the subcommands of any kind that do the same.
var verbHabits = map[string][]string{"get": {"show", "list"}, "describe": {"show"}, "inspect": {"show"}, "ls": {"list"}, "logs": {"log"}}

// verbHint names the subcommands that a verb of another tool stands for.
func verbHint(cmd *cobra.Command, verb string, subcommands []string) string {
	var found []string
	for _, sub := range verbHabits[verb] {
		if slices.Contains(subcommands, sub) {
			found = append(found, shortPath(cmd)+" "+sub)
		}
	}
	if len(found) == 0 {
		return ""
	}
	return "; see " + strings.Join(found, " and ")
}

const onBootHint = "vm start: a VM that is on starts again with its host"

// driverHints are storage drivers of other hypervisors, with their counterparts.
var driverHints = map[string]string{
	"nfs":  "to mount an export on every node, run: debvisor pool create NAME --nfs HOST:/PATH",
	"cifs": mountHint, "cephfs": mountHint,
	"ceph": "use --driver rbd", "lvmthin": "use --driver lvm-thin", "zfspool": "use --driver zfs",
	"iscsi": sanHint, "fc": sanHint, "vmfs": sanHint, "lvm-shared": sanHint,
	"lvm": "use --driver san for a volume group that the hosts share, or --driver lvm-thin for a local one",
}

const sanHint = "create a volume group on the LUN, then run: debvisor pool create NAME --driver san --volume-group GROUP"

const mountHint = "mount the share at the same path on every host, then run: debvisor pool create NAME --path PATH --shared"

// argumentFlags are the flags whose value may also be given as one more argument, as qm takes it.
var argumentFlags = map[string]string{"vm disk resize": "size", "vm migrate": "to", "backup list": "vm"}

func shortPath(cmd *cobra.Command) string { return strings.TrimPrefix(cmd.CommandPath(), "debvisor ") }

const joinHint = `node token, then run "debvisor join" on the new host`

// addHabitAliases adds the aliases to the commands below root.
func addHabitAliases(root *cobra.Command) {
	for path, aliases := range habitAliases {
		if cmd, rest, err := root.Find(strings.Fields(path)); err == nil && len(rest) == 0 {
			cmd.Aliases = append(cmd.Aliases, aliases...)
		}
	}
}

// groupAnnotation marks a command that only has subcommands.
const groupAnnotation = "group"

// checkSubcommand refuses an unknown subcommand before its flags, including --help, are looked at.
func checkSubcommand(root *cobra.Command, args []string) error {
	cmd, rest, _ := root.Find(args)
	isGroup := cmd == root || cmd.Annotations[groupAnnotation] != ""
	if !isGroup || len(rest) == 0 || strings.HasPrefix(rest[0], "-") || strings.HasPrefix(rest[0], cobra.ShellCompRequestCmd) {
		return nil
	}
	return unknownCommand(cmd, rest[0])
}
