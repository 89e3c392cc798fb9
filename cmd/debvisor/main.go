// Command debvisor is the whole product in one file: the node that runs on
// every machine, and the command line that talks to a cluster of them.
package main

import (
	"os"

	"github.com/debvisor/debvisor/cmd/debvisor/internal/cli"
)

// version is set by the linker: go build -ldflags "-X main.version=v1.2.3".
// Without that it is the module's version, which go install records.
var version = cli.DevVersion

func main() {
	os.Exit(cli.Main(version))
}
