// Command debvisor is the whole product in one file: the node that runs on
// every machine, and the command line that talks to a cluster of them.
package main

import (
	"os"

	"github.com/debvisor/debvisor/cmd/debvisor/internal/cli"
)

// version replaces the number in internal/release/VERSION if the linker sets it, as it does for a package.
var version string

func main() {
	os.Exit(cli.Main(version))
}
