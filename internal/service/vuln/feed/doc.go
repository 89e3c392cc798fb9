// Package feed keeps the cluster's vulnerability feed up to date.
//
// The feed is one file of package vuln, stored as a raw image. The leader builds it from downloads (package update), or the CLI
// builds it from local files and uploads it. fsm.SetVulnFeed then replaces the previous image in one step. Package daemon gives
// each node a verified copy. This package has the routes and the condition.
package feed
