package input_test

import (
	"encoding/base64"
	"encoding/json"
	"reflect"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/input"
)

func TestALicenseWithAnIgnoredRestrictionIsRefused(t *testing.T) {
	var quota api.Quota
	for _, field := range reflect.ValueOf(&quota).Elem().Fields() {
		if field.Kind() == reflect.Pointer {
			field.Set(reflect.ValueOf(new(int64(1))))
		}
	}
	quota.DNSRecords = nil
	quota.JobRunsPerDay = nil
	quota.Backups = nil
	quota.BackupDataBytes = nil
	all, err := json.Marshal(quota)
	if err != nil {
		t.Fatal(err)
	}
	encode := base64.RawURLEncoding.EncodeToString
	for claims, accepted := range map[string]bool{
		`"limits":` + string(all):             true,
		`"limits":null,"order":7,"credits":3`: true,
		`"limits":{"dns_records":"many"}`:     false,
		`"limits":{"job_runs_per_day":"x"}`:   false,
		`"limits":{"pools":"all"}`:            false,
		`"limits":{"backups":1}`:              false,
		`"limits":{"memory":1}`:               false,
		`"limits":{"vms":1,"cpu":1}`:          false,
		`"limits":{"vms":null}`:               false,
		`"limits":{"vms":1,"VMs":9}`:          false,
		`"limits":{"vms":1},"limits":null`:    false,
		`"limit":{"vms":1}`:                   false,
		`"limtis":{"vms":1}`:                  false,
		`"vms":1`:                             false,
		`"fingerprint":"a"`:                   false,
		`"fingerprints":[ ]`:                  false,
		`"aud":""`:                            false,
	} {
		payload := `{"sub":"acme","jti":"one","exp":4000000000,` + claims + "}"
		l := &api.License{Token: encode([]byte(`{"alg":"EdDSA"}`)) + "." + encode([]byte(payload)) + "." + encode(make([]byte, 64))}
		if _, err := api.ParseLicense(l.Token); err != nil {
			t.Errorf("%s no longer replays: %v", claims, err)
		}
		if err := input.Check(l, input.Cluster{Stored: func() api.Object { return nil }}); (err == nil) != accepted {
			t.Errorf("%s: got %v", claims, err)
		}
		if err := input.Check(l, input.Cluster{Stored: func() api.Object { return l }}); err != nil {
			t.Errorf("%s cannot be edited once it is stored: %v", claims, err)
		}
	}
}
