module github.com/debvisor/debvisor/e2e/cluster/testdata/openfeature

go 1.27.0

require (
	github.com/open-feature/go-sdk v1.21.0
	github.com/open-feature/go-sdk-contrib/providers/ofrep v0.1.7
)

require go.uber.org/mock v0.6.0 // indirect
