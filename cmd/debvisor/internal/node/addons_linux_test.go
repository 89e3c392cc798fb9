package node

import (
	"strings"
	"testing"
)

func TestAddonsAreReadInOrdinarySpellings(t *testing.T) {
	t.Parallel()
	for text, off := range map[string]bool{
		"": false, "# WEB_PANEL=no": false, "WEB_PANEL=no\nADDON_WEB_PANEL=1": false, "WEB_PANEL=True": false,
		"WEB_PANEL=no": true, "\ufeffADDON_WEB_PANEL=\"No\"\r\n": true, "  export\tweb_panel = 'false' # it's unused": true, "WEB_PANEL=0;": true,
	} {
		c := Config{VNCConsole: new(true)}
		warnings, err := c.LoadAddons(writeFile(t, text+"\nVNC_CONSOLE=no\n"))
		if err != nil || warnings != nil || disabled(c.WebPanel) != off || disabled(c.VNCConsole) || disabled(c.RPCService) {
			t.Errorf("%q: panel off: %t, VNC off: %t, %v, %v", text, disabled(c.WebPanel), disabled(c.VNCConsole), warnings, err)
		}
	}
}

func TestMistakesInAddonsAreReported(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"WEB_PANEL=maybe", "WEB_PANEL=", "WEB_PANEL", "WEB_PANEL: no", `WEB_PANEL="no`, "A=no WEB_PANEL=no"} {
		if _, err := new(Config).LoadAddons(writeFile(t, "\n"+text)); err == nil || !strings.Contains(err.Error(), ":2: ") {
			t.Errorf("%q: %v", text, err)
		}
	}
	warnings, err := new(Config).LoadAddons(writeFile(t, "WEB_PANNEL=no"))
	if err != nil || len(warnings) != 1 || !strings.Contains(warnings[0], "WEB_PANEL") {
		t.Errorf("a misspelled name: %v, %v", warnings, err)
	}
}

func FuzzLoadAddons(f *testing.F) {
	f.Add("export ADDON_RPC_SERVICE='no' # x\r\n")
	f.Fuzz(func(t *testing.T, text string) {
		var c Config
		if _, err := c.LoadAddons(writeFile(t, "#\n"+text+"\nWEB_PANEL=no\n")); err == nil && !disabled(c.WebPanel) {
			t.Errorf("%q hides the line after it", text)
		}
	})
}
