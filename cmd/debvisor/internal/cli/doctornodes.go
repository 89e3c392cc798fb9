package cli

import (
	"context"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// checkReports lists the networks and pools that nodes cannot provide, and pools whose files the system may delete.
// It returns nothing if they cannot be read; the check of the cluster reports that.
func (a *app) checkReports(ctx context.Context) (checks []check) {
	ctx, cancel := context.WithTimeout(ctx, clusterRoundsWait)
	defer cancel()
	conn, err := a.clientWith(clusterRoundsWait)
	if err != nil {
		return nil
	}
	warn := func(name, detail, next string) {
		checks = append(checks, check{Name: name, State: checkWarning, Detail: detail, Next: next})
	}
	if nodes, err := client.Resource[api.Node](conn, api.KindNode).All(ctx, client.ListOptions{}); err != nil {
		checks = append(checks, unchecked("nodes", err)...)
	} else {
		for _, n := range nodes.Items {
			next := "run debvisor doctor on " + n.Name + ", and read its log: journalctl -u debvisor"
			for _, p := range n.Network.Problems {
				warn("network "+p.Network, n.Name+": "+p.Reason, next)
			}
			for _, p := range n.Pools {
				if p.Reason != "" {
					warn("pool "+p.Pool, n.Name+": "+p.Reason, next)
				}
				if p.Mount.Unsafe != "" {
					warn("pool "+p.Pool, n.Name+": "+p.Mount.Unsafe, "for the repair, run: debvisor health")
				}
			}
		}
	}
	if stores, err := backupStores().list(ctx, conn, client.ListOptions{}); err != nil {
		checks = append(checks, unchecked("backup stores", err)...)
	} else {
		for _, s := range stores.Items {
			if s.State.Warning != "" {
				warn("backup store "+s.Name, s.State.Warning,
					"correct its mount, or copy its backups to a store on a permanent disk or share of its own")
			}
		}
	}
	if pools, err := client.Resource[api.Pool](conn, api.KindPool).All(ctx, client.ListOptions{}); err != nil {
		checks = append(checks, unchecked("pools", err)...)
	} else {
		for _, p := range pools.Items {
			if strings.HasPrefix(p.Path+"/", "/tmp/") || strings.HasPrefix(p.Path+"/", "/var/tmp/") {
				warn("pool "+p.Name, p.Path+" is in a temporary directory",
					"move its volumes to another pool now: systemd deletes them, at the latest when the agent's service restarts")
			}
		}
	}
	return checks
}
