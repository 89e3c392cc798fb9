package filesum_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/image/lib/filesum"
)

func FuzzTheHeaderIdentifiesAFile(f *testing.F) {
	f.Add("sha-256=:AA==:, md5=:?:,")
	f.Fuzz(func(t *testing.T, text string) {
		sums, _ := filesum.Of(strings.NewReader(text))
		other, _ := filesum.Of(strings.NewReader(text + "x"))
		for algorithm, sum := range sums {
			image := &api.Image{Checksum: fmt.Sprintf("%s:%x", algorithm, sum)}
			if same, err := filesum.Parse(sums.String()).Compare(image); !same || err != nil {
				t.Errorf("the same file: %v, %v", same, err)
			}
			if _, err := filesum.Parse(other.String()).Compare(image); api.CodeOf(err) != api.CodeInvalid {
				t.Errorf("another file: %v", err)
			}
			if same, _ := filesum.Parse(text).Compare(image); same {
				t.Errorf("the header %q matches", text)
			}
		}
	})
}
