// Package health proves that a broken promise is reported everywhere, and that the reports end if its advice is followed.
// The state machine, the CLI, the HTTP API, the metrics, the alert rules and their delivery are real.
// The tests play the agents, in virtual time.
package health
