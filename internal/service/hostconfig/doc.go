// Package hostconfig rolls out files, sysctls and packages to hosts. The leader (cluster/control/hostconfig) advances a
// rollout in batches, and each node (agent/hostconfig) reverts a change that fails its check. See docs/guide/host-config.md.
package hostconfig
