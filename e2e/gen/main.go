// Command gen writes the references of all objects, of the agent's configuration and
// of the metrics, and the OpenAPI descriptions, from declarations and comments. With
// -protos it writes the Go of the .proto files in api/rpc instead. With -check it
// writes nothing and fails if a file is not what it would write.
package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"github.com/debvisor/debvisor/e2e/lint"
)

func main() {
	check := flag.Bool("check", false, "compare instead of writing")
	out := flag.String("out", "", "the file to write or to compare, with -protos the folder above api; empty: that of this checkout")
	protos := flag.Bool("protos", false, "the Go of the .proto files, and nothing else")
	flag.Parse()
	if err := run(*check, *protos, *out); err != nil {
		fmt.Fprintln(os.Stderr, "gen:", err)
		os.Exit(1)
	}
}

func run(check, protos bool, name string) error {
	root, err := lint.Root(".")
	if err != nil {
		return err
	}
	if protos {
		return checkProtos(root, name, check)
	}
	if name != "" {
		return write(objectsPage, root, name, check)
	}
	return errors.Join(write(objectsPage, root, filepath.Join(root, "docs/objects.md"), check),
		write(agentPage, root, filepath.Join(root, "docs/reference/agent.md"), check),
		write(commentTable, root, filepath.Join(root, "api/openapi/comments.txt"), check),
		write(metricsPage, root, filepath.Join(root, "docs/reference/metrics.md"), check))
}

func objectsPage(root string) ([]byte, error) {
	source, err := readAPI(filepath.Join(root, "api"))
	if err != nil {
		return nil, err
	}
	return source.page()
}

// write stores a page in the named file, or with check compares them.
func write(generate func(root string) ([]byte, error), root, name string, check bool) error {
	page, err := generate(root)
	if err != nil {
		return err
	}
	if !check {
		return os.WriteFile(name, page, 0o644)
	}
	stored, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	if !bytes.Equal(stored, page) {
		return fmt.Errorf("%s is out of date; run make generate and commit it", name)
	}
	return nil
}
