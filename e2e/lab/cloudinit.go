package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// processUserData is a Python program that runs a file of user-data through cloud-init's own parser and handlers,
// as its init stage does, and prints the merged cloud-config and the scripts.
const processUserData = `
import json, os, sys
from cloudinit import handlers, helpers, user_data, util
from cloudinit.handlers import cloud_config, jinja_template, shell_script
work = sys.argv[1]
class Source:
    def get_instance_id(self): return "test"
paths = helpers.Paths({"cloud_dir": work, "run_dir": work}, Source())
util.write_file(paths.get_runpath("instance_data_sensitive"), json.dumps({"v1": {"local_hostname": "web"}}))
plain = [cloud_config.CloudConfigPartHandler(paths), shell_script.ShellScriptPartHandler(paths)]
known = helpers.ContentHandlers()
for handler in plain + [jinja_template.JinjaTemplatePartHandler(paths, sub_handlers=plain)]:
    known.register(handler)
    handlers.call_begin(handler, None, "always")
message = user_data.UserDataProcessor(paths).process(sys.stdin.buffer.read())
handlers.walk(message, handlers.walker_callback, {"handlers": known, "data": None, "frequency": "once-per-instance", "excluded": []})
handlers.call_end(plain[0], None, "always")
folder = paths.get_ipath_cur("scripts")
scripts = [util.load_file(os.path.join(folder, name)) for name in sorted(os.listdir(folder))] if os.path.isdir(folder) else []
json.dump({"config": util.read_conf(paths.get_ipath("cloud_config")), "scripts": scripts}, sys.stdout)
`

// UserData is what cloud-init makes of a file of user-data.
type UserData struct {
	Config  map[string]any // all cloud-config parts, merged
	Scripts []string
}

// ProcessUserData has Debian's cloud-init parse and merge user-data, without acting on it. In templates,
// v1.local_hostname is "web".
func ProcessUserData(t testing.TB, text string) (out UserData) {
	t.Helper()
	if err := json.Unmarshal(runCloudInit(t, text, processUserData, t.TempDir()), &out); err != nil {
		t.Fatal(err)
	}
	return out
}

// ReadNetworkConfig returns, as JSON, what Debian's cloud-init reads in a network-config.
func ReadNetworkConfig(t testing.TB, text string) string {
	t.Helper()
	return string(runCloudInit(t, text, "import json, sys, cloudinit.util as u; json.dump(u.load_yaml(sys.stdin.read()), sys.stdout)"))
}

// runCloudInit runs a Python program that may import cloud-init, and returns its output.
func runCloudInit(t testing.TB, input string, programAndArgs ...string) []byte {
	t.Helper()
	Require(t)
	ctx, cancel := context.WithTimeout(t.Context(), guestTimeout)
	defer cancel()
	root, err := cloudRoot(ctx)
	if err != nil {
		t.Fatalf("cloud-init: %v", err)
	}
	var problems strings.Builder
	cmd := exec.CommandContext(ctx, "python3", append([]string{"-c"}, programAndArgs...)...)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+filepath.Join(root, "usr/lib/python3/dist-packages"), "PYTHONDONTWRITEBYTECODE=1")
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &problems
	out, err := cmd.Output()
	if err != nil || problems.Len() > 0 {
		t.Fatalf("cloud-init says: %s (%v)", &problems, err)
	}
	return out
}

// CheckCloudConfig has Debian's cloud-init look whether it understands a file of
// user-data. It is unpacked into the user's cache directory and not installed: it
// would set up this machine at its next start.
func CheckCloudConfig(t testing.TB, path string) error {
	t.Helper()
	Require(t)
	ctx, cancel := context.WithTimeout(t.Context(), guestTimeout)
	defer cancel()
	root, err := cloudRoot(ctx)
	if err != nil {
		t.Fatalf("cloud-init: %v", err)
	}
	cmd := exec.CommandContext(ctx, "python3", "-m", "cloudinit.cmd.main", "schema", "--config-file", path)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+filepath.Join(root, "usr/lib/python3/dist-packages"), "PYTHONDONTWRITEBYTECODE=1")
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "Valid") {
		return fmt.Errorf("cloud-init says: %s (%v)", out, err)
	}
	return nil
}
