package fsm

import (
	"encoding/json"
	"reflect"
	"strconv"
)

// WithoutNewer returns a copy of what a peer has sent, without the fields that this cluster's version cannot store. Regions
// are upgraded one by one, and an older release ignores those fields too.
func WithoutNewer[T any](r Reader, sent T) T {
	var copied T
	if r.ClusterVersion() >= VersionMax || json.Unmarshal(encodeArgs(sent), &copied) != nil {
		return sent
	}
	clearNewer(reflect.ValueOf(&copied), r.ClusterVersion())
	return copied
}

func clearNewer(v reflect.Value, active uint32) {
	if !v.IsValid() || newest(v.Type()) <= active {
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		clearNewer(v.Elem(), active)
	case reflect.Slice:
		for i := range v.Len() {
			clearNewer(v.Index(i), active)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			since, _ := strconv.ParseUint(v.Type().Field(i).Tag.Get("since"), 10, 32) // most fields have no such tag
			if since > uint64(active) {
				v.Field(i).SetZero()
			} else {
				clearNewer(v.Field(i), active)
			}
		}
	}
}
