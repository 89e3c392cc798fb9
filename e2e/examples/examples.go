// Package examples adapts the examples of the manual, which are written for a packaged cluster, to the clusters of tests and of the
// demo. Those run from a checkout, have no internet access, and have the image tiny instead of debian-13.
package examples

import (
	"os"
	"path/filepath"
	"strings"
)

// Installed is where the package installs the folder docs.
const Installed = "/usr/share/doc/debvisor/docs"

// debian is the catalog image of the examples.
const debian = "debian-13"

// forTiny pairs the image, its sizes and its prompt with those of the tiny guest.
var forTiny = strings.NewReplacer(debian, "tiny", "10GiB", "256MiB", "1GiB", "128MiB", "'login:'", "GUEST-READY")

// Tiny returns a command or an HCL text with the image tiny in place of debian-13, and with sizes that fit it. A text that does not name
// debian-13 is unchanged.
func Tiny(text string) string {
	if !strings.Contains(text, debian) && !strings.Contains(text, "--until 'login:'") {
		return text
	}
	return forTiny.Replace(text)
}

// WriteTiny writes the Tiny form of an HCL file into dir, and returns its path. The copy has the same name, and so the same set.
func WriteTiny(file, dir string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, filepath.Base(file))
	return path, os.WriteFile(path, []byte(Tiny(string(text))), 0o644)
}
