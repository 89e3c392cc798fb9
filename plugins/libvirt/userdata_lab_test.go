//go:build lab

package libvirt_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
)

func TestCloudInitKeepsUserDataAndGeneratedSettings(t *testing.T) {
	t.Parallel()
	const (
		config = "#cloud-config\nhostname: own\ntimezone: Europe/Paris\nusers: [{name: bob}]\npackages: [vim]\n" +
			"runcmd: [own-command]\nwrite_files: [{path: /own}]\n"
		script    = "#!/bin/sh\necho grüße\n"
		multipart = "Content-Type: multipart/mixed; boundary=B\nMIME-Version: 1.0\n\n--B\nContent-Type: text/cloud-config\n\n" + config +
			"\n--B\nContent-Type: text/x-shellscript\n\n#!/bin/sh\ntrue\n\n--B--\n"
	)
	both := map[string]string{"timezone": "Europe/Paris", "packages": "[vim nginx]", "hostname": "front",
		"users": "[map[name:bob] map[lock_passwd:true name:root]]", "runcmd": "[own-command [reboot]]",
		"write_files": "[map[path:/own] map[content:x path:/generated permissions:0644]]"}
	for name, c := range map[string]struct {
		text    string
		config  map[string]string
		scripts []string
	}{
		"cloud-config": {config, both, nil},
		"multipart":    {multipart, both, []string{"#!/bin/sh\ntrue\n"}},
		"template": {"## template: jinja\n" + config + "motd: {{ v1.local_hostname }}\n",
			map[string]string{"motd": "web", "packages": "[vim nginx]"}, nil},
		"script": {script, map[string]string{"packages": "[nginx]", "users": "[default map[lock_passwd:true name:root]]"}, []string{script}},
	} {
		seed := api.CloudInit{UserData: c.text, Hostname: "front", Users: []api.CloudInitUser{{Name: "root"}}, Packages: []string{"nginx"},
			Commands: [][]string{{"reboot"}}, Files: []api.CloudInitFile{{Path: "/generated", Content: "x"}}}
		got := lab.ProcessUserData(t, seedFile(t, seed, "user-data"))
		for key, want := range c.config {
			if value := fmt.Sprint(got.Config[key]); value != want {
				t.Errorf("%s: %s is %s, want %s", name, key, value, want)
			}
		}
		if !slices.Equal(got.Scripts, c.scripts) {
			t.Errorf("%s: the scripts are %q, want %q", name, got.Scripts, c.scripts)
		}
	}
}

func TestCloudInitReadsTheNetworkConfigAsMeant(t *testing.T) {
	t.Parallel()
	seed := api.CloudInit{Network: staticNetwork + "    match: {macaddress: 52:54:00:12:34:56}\n"}
	got := lab.ReadNetworkConfig(t, seedFile(t, seed, "network-config"))
	if !strings.Contains(got, `"dhcp4": false`) || !strings.Contains(got, `"52:54:00:12:34:56"`) {
		t.Errorf("cloud-init reads %s", got)
	}
}
