package phrase

import (
	"testing"
	"time"
)

func TestNearestWord(t *testing.T) {
	t.Parallel()
	known := []string{"list", "show", "create", "delete", "restart"}
	for word, want := range map[string]string{"lst": "list", "crate": "create", "remove": "", "del": "delete", "x": "", "RESTRAT": "restart"} {
		if got := Nearest(word, known); got != want {
			t.Errorf("nearest(%q) = %q, want %q", word, got, want)
		}
	}
}

func TestAgesAreShort(t *testing.T) {
	t.Parallel()
	for d, want := range map[time.Duration]string{
		-time.Second: "0s", 0: "0s", 119 * time.Second: "119s", 2 * time.Minute: "2m", 119 * time.Minute: "119m", 47 * time.Hour: "47h", 48 * time.Hour: "2d",
	} {
		if got := Duration(d); got != want {
			t.Errorf("duration(%v) = %q, want %q", d, got, want)
		}
	}
}
