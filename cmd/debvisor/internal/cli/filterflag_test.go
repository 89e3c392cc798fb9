//go:build linux

package cli

import (
	"strings"
	"testing"
)

// failsWith checks the exit status of a command, and that its error names the culprit.
func (u *user) failsWith(status int, args, culprit string) {
	u.t.Helper()
	if got := u.run(u.t, strings.Fields(args)...); got.status != status || !strings.Contains(got.err, culprit) {
		u.t.Errorf("%s: got %+v, want status %d and %q", args, got, status, culprit)
	}
}

func TestAnEmptyOrRepeatedFilterWidensNothing(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("alert receiver create hook --url https://127.0.0.1:1/hook")
	u.must("alert route create all --to hook --match rule=a --match rule=a")
	for args, culprit := range map[string]string{
		"alert route create r --to hook --match rule=a --match rule=b": `"rule"`,
		"alert route set all --match rule=a,rule=b":                    `"rule"`,
		"alert route create r --to hook --match=":                      "--match",
		"alert rule create r --metric vm_cpu_percent --above 1 --vms=": "--vms",
		"cost node-cost create c --month 1 --nodes a=1 --nodes a=2":    `"a"`,
		"job schedule j --env A=1 --env A=2 -- true":                   `"A"`,
		"flag set f --variant a=1 --variant a=2 --default a":           `"a"`,
		"key create k --role admin --tenant-only=":                     "--tenant-only",
		"key create k --role admin --tenant-only=,":                    "--tenant-only",
		"key create k --role viewer --role admin":                      "--role",
		"user create u --role admin --from=":                           "--from",
		"forward create f --vm v --address 192.0.2.50 --port=":         "--port",
		"firewall create f --ingress=":                                 "--ingress",
		"compliance fix --rule=":                                       "--rule",
		"cost optimize --tenant=":                                      "--tenant",
		"backup restore b --disk=":                                     "--disk",
		"vm list --label=":                                             "--label",
		"vm list -l env=":                                              "--label",
	} {
		u.failsWith(statusUsage, args, culprit)
	}
	u.failsWith(statusError, "firewall create f --ingress tcp/22@", "cidrs")
	u.failsWith(statusError, "firewall create f --ingress tcp/", "ports")
	checkClearingFilters(u)
	if got := u.must("--tenant other vm list --tenant default"); !strings.Contains(got.err, "--tenant") {
		t.Errorf("overriding the tenant gave no warning: %+v", got)
	}
	checkEmptyFiltersInFiles(u)
}

// checkClearingFilters removes filters with hand-written and generated commands.
func checkClearingFilters(u *user) {
	u.must("user create kim --role viewer --tenant-only default --from 192.0.2.0/24")
	u.must("key create ci --role viewer --tenant-only default --from 192.0.2.0/24")
	for _, c := range []struct{ noun, name, flag, field string }{
		{"alert route", "all", "match", "match"},
		{"user", "kim", "tenant-only", "tenants"}, {"user", "kim", "from", "addresses"},
		{"key", "ci", "tenant-only", "tenants"}, {"key", "ci", "from", "addresses"},
	} {
		set := c.noun + " set " + c.name
		isSet := func() bool {
			var object map[string]any
			decodeJSON(u.t, u.must(c.noun+" show "+c.name+" -o json"), &object)
			list, isList := object[c.field].([]any)
			return object[c.field] != nil && (!isList || len(list) > 0)
		}
		u.failsWith(statusUsage, set+" --"+c.flag+"=", "--clear-filter "+c.flag)
		u.failsWith(statusUsage, set+" --"+c.flag+" a=b --clear-filter "+c.flag, "together")
		u.failsWith(statusUsage, set+" --clear-filter role", c.flag)
		before := isSet()
		u.must(set + " --clear-filter " + c.flag)
		if !before || isSet() {
			u.t.Errorf("%s: %s is set before --clear-filter: %t, and after it: %t", set, c.field, before, isSet())
		}
	}
}

func checkEmptyFiltersInFiles(u *user) {
	apply := func(text string) string {
		return "apply -f " + writeIn(u.t, u.t.TempDir(), "f.hcl", strings.ReplaceAll(text, ";", "\n"))
	}
	for text, field := range map[string]string{
		`flag "f" {;rule {;users = EMPTY;percent = 100;};}`:                       "users",
		`role "r" {;rule {;verbs = ["read"];kinds = ["vm"];names = EMPTY;};}`:     "names",
		`role "r" {;rule {;verbs = ["read"];kinds = ["vm"];addresses = EMPTY;};}`: "addresses",
		`role "r" {;rule {;verbs = ["read"];kinds = ["vm"];labels = {};};}`:       "labels",
		`firewall "f" {;rule {;direction = "ingress";cidrs = EMPTY;};}`:           "cidrs",
		`forward "f" {;vm = "v";address = "192.0.2.50";ports = EMPTY;}`:           "ports",
		`alert_rule "a" {;metric = "vm_cpu_percent";above = 1;vms = {};}`:         "vms",
		`compliance_rule "c" {;all_vms = true;require = ["ha"];tenants = EMPTY;}`: "tenants",
		`device_pool "d" {;models = ["10de:27b8"];addresses = EMPTY;}`:            "addresses",
		`user "u" {;roles = ["admin"];tenants = EMPTY;}`:                          "tenants",
	} {
		for _, empty := range []string{`[]`, `[""]`} {
			u.failsWith(statusError, apply(strings.ReplaceAll(text, "EMPTY", empty)), field)
		}
	}
	u.must(apply(`firewall "f" {;rule {;direction = "ingress";cidrs = ["10.0.0.0/8"];groups = [];};}`))
	u.failsWith(statusError, apply(`user "kim" {;roles = ["admin"];tenants = [];}`), "omit")
	u.must(apply(`user "u" {;roles = ["viewer"];tenants = ["default"];}`))
	u.failsWith(statusError, apply(`user "u" {;roles = ["viewer"];tenants = [];}`), "omit")
}
