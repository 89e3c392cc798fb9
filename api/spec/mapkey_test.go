package spec_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

func TestAMapHasEachKeyOnce(t *testing.T) {
	const head = `
variable "v" {
  type    = object({ key = string })
  default = { key = "a" }
}
tenant "t" {
  for_each = ["x", "y"]
  labels   = `
	for labels, want := range map[string]api.Code{
		`{ a = "1", a = "2" }`:            api.CodeInvalid,
		`{ a = "1", "a" = "2" }`:          api.CodeInvalid,
		`{ a = "1", (var.v.key) = "2" }`:  api.CodeInvalid,
		`{ y = "1", (each.key) = "2" }`:   api.CodeInvalid,
		`{ a = "1", (each.key) = "2" }`:   "",
		`merge({ a = "1" }, { a = "2" })`: "",
	} {
		_, err := spec.Parse([]spec.File{{Name: "f.hcl", Data: []byte(head + labels + "\n}\n")}}, spec.Options{})
		if api.CodeOf(err) != want {
			t.Errorf("%s: got %v, want code %q", labels, err, want)
		}
	}
}
