// Package bmc powers hosts on and off through their BMCs. The leader (cluster/control/board) submits the tasks, and another
// node runs them (agent/board, plugins/redfish, plugins/ipmi). See docs/guide/bmc.md.
package bmc
