//go:build !linux

package main

import "os"

func main() {
	_, _ = os.Stderr.WriteString("error: the supervisor runs only on Linux\n")
	os.Exit(1)
}
