package httpd

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// statusFields are the read-only fields that the command line adds to an object of a kind with -o json.
func statusFields(kind string) []string {
	switch kind {
	case api.KindVM:
		return []string{"instance", "fate", "state"}
	case api.KindVolume:
		return []string{"replica"}
	case api.KindImage:
		return []string{"nodes", "file_bytes"}
	case api.KindNetwork:
		return []string{"problems"}
	case api.KindPool:
		return []string{"measured"}
	case api.KindUser:
		return []string{"factor"}
	case api.KindLDAP:
		return []string{"conditions"}
	case api.KindJob:
		return []string{"state", "conditions"}
	}
	return nil
}

// withoutStatus drops those fields from an object that was read before, so that it can be written back.
// An object without a revision was written by hand: there they remain errors, since they would have no effect.
func withoutStatus(kind string, raw []byte) []byte {
	names := statusFields(kind)
	if !slices.ContainsFunc(names, func(name string) bool { return bytes.Contains(raw, []byte(`"`+name+`"`)) }) {
		return raw
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(raw, &fields) != nil || fields["modified"] == nil {
		return raw
	}
	for _, name := range names {
		delete(fields, name)
	}
	if out, err := json.Marshal(fields); err == nil {
		return out
	}
	return raw
}
