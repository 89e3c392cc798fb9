// Command terraform-provider-debvisor is the provider for Terraform and OpenTofu, which start it as a plugin.
package main

import (
	"fmt"
	"os"

	"github.com/debvisor/debvisor/internal/terraform"
)

// version is set by the linker.
var version = "dev"

func main() {
	if err := terraform.Serve(version); err != nil {
		fmt.Fprintln(os.Stderr, "terraform-provider-debvisor:", err)
		os.Exit(1)
	}
}
