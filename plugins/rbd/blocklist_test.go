package rbd

import (
	"maps"
	"testing"
	"time"
)

func TestBlocklistIsReadInBothForms(t *testing.T) {
	t.Parallel()
	const (
		clients = `[{"addr":"192.0.2.7:0/42","until":"2036-01-02T03:04:05.000000+0000"}]`
		ranges  = `[{"range":"198.51.100.0:0/24","until":"2037-01-02T03:04:05.000000+0000"}]`
	)
	one := map[string]time.Time{"192.0.2.7:0/42": time.Date(2036, 1, 2, 3, 4, 5, 0, time.UTC)}
	for answer, want := range map[string]map[string]time.Time{
		clients:                        one,
		"\n" + clients + ranges + "\n": one,
		"[]" + ranges:                  nil,
		"[][]":                         nil,
		`{"blocklist":` + clients + `,"range_blocklist":` + ranges + `}`: one,
		`{"blocklist":[],"range_blocklist":[]}`:                          nil,
	} {
		if got, err := readBlocklist([]byte(answer)); err != nil || !maps.EqualFunc(got, want, time.Time.Equal) {
			t.Errorf("%s: got %v, %v; want %v", answer, got, err, want)
		}
	}
}

func TestBlocklistInAnUnknownFormIsNotEmpty(t *testing.T) {
	t.Parallel()
	for _, answer := range []string{
		``, `null`, `{}`, `"listed 0 entries"`, `{"entries":[]}`, `{"blocklist":null}`, `{"range_blocklist":[]}`, `[[],[]]`,
		`{"blocklist":{"192.0.2.7:0/42":"2036-01-02T03:04:05.000000+0000"}}`,
		`[{"address":"192.0.2.7:0/42","until":"2036-01-02T03:04:05.000000+0000"}]`,
		`[{"addr":"192.0.2.7:0/42","until":"soon"}]`,
	} {
		if got, err := readBlocklist([]byte(answer)); err == nil {
			t.Errorf("%s is read as %v", answer, got)
		}
	}
}
