// Package runner implements plugins.Runner with transient systemd units, or without systemd with control groups.
//
// Each command has a directory. A small shell script in it supervises the command, so that neither the timeout
// nor the exit code depends on the agent. Output goes through a named pipe that the command itself holds open for
// reading: it is never written to disk unmasked, and a restart of the agent does not break it.
package runner

import (
	"fmt"
	"os/user"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// Files in the directory of a command.
const (
	scriptFile = "script" // emptied when it starts, since it may hold secrets
	stdinFile  = "stdin"
	outputFile = "output" // named pipe
	pidFile    = "pid"    // process ID of the script, and the timeout in milliseconds
	stopFile   = "stop"
	exitFile   = "exit"
	cgroupFile = "cgroup"
)

// The braces make the shell parse everything before the script empties itself. A subshell loses a signal that arrives
// before it has reset the trap, so it also looks for the stop file.
const scriptFormat = `{
cd %s && exec 1<>` + outputFile + ` 2>/dev/null 3<` + stdinFile + ` || exit
: >` + scriptFile + `
trap 't=1; kill -TERM $p' TERM
([ -e ` + stopFile + ` ] && exit 143; cd / && export %s && exec /usr/bin/timeout -k %.0f %.3f %s) 2>&1 <&3 3<&- &
p=$!
echo $$ %d >` + pidFile + `
[ -e ` + stopFile + ` ] && kill -TERM $p
while t=; wait $p; s=$?; [ -n "$t" ]; do :; done
kill -KILL -$p
echo $s >` + exitFile + `
[ -e ` + cgroupFile + ` ] && read -r g <` + cgroupFile + ` && echo 1 >"$g/cgroup.kill"
exit 0
}
`

// script returns the shell script that runs c in dir.
func script(dir string, c plugins.Command) (string, error) {
	account, err := user.Current()
	argv := c.Argv
	if c.User != "" && (err != nil || c.User != account.Username) {
		if account, err = user.Lookup(c.User); err != nil {
			return "", api.Invalid("user", "there is no user %q on this node", c.User)
		}
		argv = append([]string{"/usr/bin/setpriv", "--reuid=" + account.Uid, "--regid=" + account.Gid, "--init-groups", "--"}, argv...)
	}
	env := []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8"}
	if account != nil {
		env = append(env, "HOME="+account.HomeDir, "USER="+account.Username, "LOGNAME="+account.Username)
	}
	text := fmt.Sprintf(scriptFormat, quote(dir), quote(append(env, c.Env...)...), plugins.CommandKillDelay.Seconds(),
		c.Timeout.Seconds(), quote(argv...), c.Timeout.Milliseconds())
	if strings.ContainsRune(text, 0) {
		return "", api.Invalid("env", "an argument or a variable contains a NUL byte")
	}
	return text, nil
}

// quote makes shell words that stand for exactly these strings.
func quote(words ...string) string {
	quoted := make([]string, len(words))
	for i, w := range words {
		quoted[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
	}
	return strings.Join(quoted, " ")
}
