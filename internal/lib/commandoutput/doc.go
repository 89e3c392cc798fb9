// Package commandoutput removes the output of failed commands from texts for alerts, language models and MCP clients.
package commandoutput
