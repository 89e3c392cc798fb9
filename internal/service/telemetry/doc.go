// Package telemetry collects traces and sets log levels. Nodes buffer spans (api/trace) and export them (cluster/otlp). See
// docs/guide/tracing.md.
package telemetry
