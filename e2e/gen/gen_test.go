package main_test

import (
	"os/exec"
	"testing"
)

func TestObjectReferenceIsFresh(t *testing.T) {
	t.Parallel()
	if out, err := exec.Command("go", "run", ".", "-check").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func TestGeneratedServicesAreFresh(t *testing.T) {
	t.Parallel()
	if out, err := exec.Command("go", "run", ".", "-check", "-protos").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func TestTypesOfThePanelAreFresh(t *testing.T) {
	t.Parallel()
	if out, err := exec.Command("go", "run", "../openapi", "-check", "api/panel/web/src/api/schema.d.ts").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
