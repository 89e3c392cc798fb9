// Package telemetry holds the types that clients and nodes share for traces, log levels and the health of outside
// systems. None of them is replicated state.
package telemetry

import (
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

// Limits of requests.
const (
	TracesDefault  = 50
	TracesMax      = 1000
	LogLevelForMax = 7 * 24 * time.Hour
)

// Why a trace was kept.
const (
	KeptError   = "error"
	KeptSlow    = "slow"
	KeptSampled = "sampled"
)

// SilentNode is a node whose part of an answer is missing.
type SilentNode struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
}

// TraceSpan is one step of a trace.
type TraceSpan struct {
	ID         string            `json:"id"`
	Parent     string            `json:"parent,omitzero"`
	Name       string            `json:"name"`
	Node       string            `json:"node"`
	Start      time.Time         `json:"start"`
	Duration   time.Duration     `json:"duration_ns"`
	Error      string            `json:"error,omitzero"`
	Attributes map[string]string `json:"attributes,omitzero"`
}

// Trace is a request, task or job run with its steps on all nodes.
type Trace struct {
	ID      string       `json:"id"`
	Spans   []TraceSpan  `json:"spans"`                  // oldest first
	Dropped int          `json:"dropped_spans,omitzero"` // over the limit of one trace
	Silent  []SilentNode `json:"unreachable,omitzero"`
}

// TraceSummary describes a kept trace.
type TraceSummary struct {
	ID      string    `json:"id"`
	Name    string    `json:"name"`
	Object  string    `json:"object,omitzero"`  // path of the request, or the object of the task or run
	Request bool      `json:"request,omitzero"` // it began with an API request
	Kept    string    `json:"kept"`             // error, slow or sampled
	Start   time.Time `json:"start"`
	End     time.Time `json:"end"`
	Spans   int       `json:"spans"`
}

// TraceList holds kept traces, newest first.
type TraceList struct {
	Items  []TraceSummary `json:"items"`
	Silent []SilentNode   `json:"unreachable,omitzero"`
}

// The states of an integration.
const (
	StateOK      = "ok"
	StateFailing = "failing"
	StateUnknown = "unknown"
)

// Types of integrations that a node's configuration file declares. Every other type is the name of a kind.
const (
	TypeOTLP        = "otlp"
	TypeAuditStream = "audit_stream"
	TypeAssistant   = "assistant"
	TypeVault       = "vault" // named seal or pki, after the block of the node's configuration
)

// PartToken is the renewal of the token of a secret store.
const PartToken = "token"

// TypeMigrationNetwork is listed while a node cannot reach another one through the migration network.
const TypeMigrationNetwork = "migration_network"

// Integration is the result of the last contact with an outside system.
type Integration struct {
	Type   string    `json:"type"`
	Name   string    `json:"name"`
	Part   string    `json:"part,omitzero"` // e.g. the OTLP signal
	Node   string    `json:"node,omitzero"` // that made the contact; empty: the state is the cluster's
	State  string    `json:"state"`         // ok, failing or unknown
	Detail string    `json:"detail,omitzero"`
	Next   string    `json:"next,omitzero"` // the next step that the failure names
	At     time.Time `json:"at,omitzero"`
}

// IntegrationList holds all integrations of a cluster.
type IntegrationList struct {
	Items  []Integration `json:"items"`
	Silent []SilentNode  `json:"unreachable,omitzero"`
}

// LogLevel is the level of one component of a node.
type LogLevel struct {
	Component string    `json:"component"`
	Level     string    `json:"level"`
	Until     time.Time `json:"until,omitzero"` // then the default applies again
}

// LogLevels are the levels of a node.
type LogLevels struct {
	Default    string     `json:"default"` // log_level in the node's configuration
	Components []LogLevel `json:"components"`
}

// LevelDefault stands for log_level in the node's configuration.
const LevelDefault = "default"

// LevelNames lists the levels that can be set.
func LevelNames() []string { return []string{"trace", "debug", "info", "warn", "error", LevelDefault} }

// LogLevelArgs is the body of a request to set a log level.
type LogLevelArgs struct {
	Component string        `json:"component,omitzero"` // default: all
	Level     string        `json:"level"`              // trace, debug, info, warn, error or default
	For       time.Duration `json:"for_ns,omitzero"`    // default: until the agent restarts
}

// Validate checks everything but whether the node has the component.
func (a *LogLevelArgs) Validate() error {
	if !slices.Contains(LevelNames(), a.Level) {
		return api.Invalid("level", "invalid value %q", api.CleanText(a.Level, api.NameLengthMax)).Allow("%s", strings.Join(LevelNames(), ", "))
	}
	if a.For < 0 || a.For > LogLevelForMax {
		return api.Invalid("for_ns", "invalid value %v", a.For).Allow("at most 168h")
	}
	if a.Component != "" {
		if err := api.CheckName("component", a.Component); err != nil {
			return err
		}
	}
	return nil
}
