// Package update updates the packages of hosts, one host at a time.
//
// A node.update task gives each node a row in fsm.NodeUpdates. Package rolling runs on the leader: it reads the rows, and proposes
// the next phase of one node. It keeps nothing in memory, so the next leader continues where it stopped. Package host runs on
// every node: it reports pending updates, and runs apt, the reboot and the check when its own row asks for them.
//
// An update with the scope ha installs nothing. It runs "debvisor local setup-ha" in the phase download, or in the phase upgrade if
// that needs a drain. The scope reboot skips apt, and the scope lists ends after apt-get update. The scope debvisor upgrades that
// package alone, and drains a node only if its guests could fail over while the agent restarts.
//
// This package has the routes, the permissions, the condition and the explanations.
package update
