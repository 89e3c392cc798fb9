// Command terraform-provider-debvisor is the provider for Terraform and OpenTofu, which start it as a plugin.
package main

import (
	"fmt"
	"os"

	"github.com/debvisor/debvisor/internal/client/terraform"
	"github.com/debvisor/debvisor/internal/release"
)

func main() {
	if err := terraform.Serve(release.Version()); err != nil {
		fmt.Fprintln(os.Stderr, "terraform-provider-debvisor:", err)
		os.Exit(1)
	}
}
