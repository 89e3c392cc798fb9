//go:build linux

package cli

import (
	"strings"
	"testing"
)

// TestAnEditIsRepeatedUnderItsRequestID, though it names another revision by then.
func TestAnEditIsRepeatedUnderItsRequestID(t *testing.T) {
	t.Parallel()
	lines, _ := startDev(t, t.TempDir(), 1)
	u := &user{t: t, env: map[string]string{}}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		u.env[name] = value
	}
	u.must("user create bot --service --role viewer")
	u.must("key create ci --role viewer")
	u.must("vm create web --cpus 1 --memory 64MiB")
	for _, edit := range []string{"key set ci --role developer --from 127.0.0.0/8 --request-id k", "user set bot --role operator --full-name Bot --request-id u", "vm set web --description shop --request-id v",
		"preferences set theme=dark columns=[1,2] --request-id p", "preferences set theme=light columns= --request-id q"} {
		if first, again := u.must(edit), u.must(edit); again.out != first.out {
			t.Errorf("debvisor %s: first %q, then %q", edit, first.out, again.out)
		}
	}
	for _, other := range []string{"key set ci --role viewer --request-id k", "user set bot --disabled --request-id u", "vm set web --description lab --request-id v",
		"preferences set theme=dark --request-id q"} {
		if got := u.run(t, strings.Fields(other)...); got.status == statusDone || !strings.Contains(got.err, "another change") {
			t.Errorf("debvisor %s: status %d: %s%s", other, got.status, got.out, got.err)
		}
	}
	u.must("secret put token --generate")
	u.must("secret rotate token --request-id r")
	rotated := u.must("secret get token").out
	u.must("secret rotate token --request-id r")
	if u.must("secret get token").out != rotated {
		t.Error("the retry has rotated the secret again")
	}
	if out := u.must("key show ci").out; !strings.Contains(out, "developer") {
		t.Errorf("the key has another role:\n%s", out)
	}
}
