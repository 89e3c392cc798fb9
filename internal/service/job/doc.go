// Package job runs commands and actions on schedules. The leader (cluster/control/job) creates a run for each slot and
// assigns its targets; a node (agent/job) claims a command before it starts it, so that none runs twice. See
// docs/guide/jobs.md.
package job
