package node

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestDNSSettingsAreParsedOrRefusedByName(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		``:                                      "[]",
		`dns_listen = "192.0.2.1"`:              "[192.0.2.1:53]",
		`dns_listen = [":5353", "2001:db8::1"]`: "[0.0.0.0:5353 [2001:db8::1]:53]",
		`dns_listen = "ns1.example.com"`:        "dns_listen",
		`dns_listen = "192.0.2.1:0"`:            "dns_listen",
		`dns_listen = ["::1", "[::1]:53"]`:      "dns_listen",
		`dns_rate_limit = -1`:                   "dns_rate_limit",
		`dns_notify_allow = ["lan"]`:            "dns_notify_allow",
	} {
		file := filepath.Join(t.TempDir(), "agent.hcl")
		if err := os.WriteFile(file, []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		config, err := LoadConfig(file)
		settings, _ := config.dns()
		got := fmt.Sprint(settings.Listen)
		if err != nil {
			got = api.AsError(err).Field
		}
		if got != want {
			t.Errorf("%s gives %s (%v), want %s", text, got, err, want)
		}
	}
}
