package spec

import "github.com/debvisor/debvisor/api"

// hostConfigBlock is not derived, because the content of a file is either a text or a secret.
func hostConfigBlock() *block {
	b := kindBlock(api.KindHostConfig, attribute{name: "nodes", shape: labels}, attribute{name: "packages", shape: texts},
		attribute{name: "sysctl", shape: labels}, attribute{name: "drift"}, attribute{name: "secret_tenant"}, attribute{name: "description"})
	b.blocks = []block{
		{name: "file", field: "files", label: "path", many: true, attrs: []attribute{
			{name: "content", reference: "content_secret"}, {name: "mode"}, {name: "validate", shape: texts}, {name: "restart", shape: texts}}},
		{name: "rollout", field: "rollout", attrs: []attribute{
			{name: "canary", field: "canaries", shape: integer}, {name: "batch"},
			{name: "check", shape: texts}, {name: "watch", field: "watch_ns", shape: duration}}},
	}
	return b
}
