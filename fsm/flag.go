package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// Flags is the table of api.Flag. No rule of Apply depends on the value of a flag.
var Flags = table[api.Flag](api.KindFlag)

func flagService() service {
	return service{tables: []anyTable{Flags}, rules: map[string]any{api.KindFlag: rule[api.Flag](checkFlag)}}
}

func checkFlag(tx *Tx, before, after *api.Flag) *api.Error {
	if before != nil || after == nil {
		return nil
	}
	if err := wantTenant(tx, after.Tenant); err != nil {
		return err
	}
	if len(slices.Collect(Flags.Prefix(tx, after.Tenant+"/"))) >= api.FlagsMax {
		return api.Errorf(api.CodeLimit, "tenant %s has %d flags", after.Tenant, api.FlagsMax).Allow("at most %d", api.FlagsMax).
			Do("delete unused flags: debvisor flag delete NAME")
	}
	return nil
}
