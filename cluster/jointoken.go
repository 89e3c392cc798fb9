package cluster

import (
	"strings"

	"github.com/debvisor/debvisor/api"
)

// CheckJoinToken reports whether text has the form that Join takes: TOKEN@HOST or TOKEN@HOST:PORT. It contacts no node.
func CheckJoinToken(text string) error {
	_, _, err := splitToken(text)
	return err
}

func splitToken(text string) (t token, host string, err error) {
	text, host, ok := strings.Cut(text, "@")
	if !ok || host == "" {
		return token{}, "", api.Invalid("token", "does not include a host").Allow("TOKEN@HOST or TOKEN@HOST:PORT")
	}
	t, err = parseToken(text)
	return t, host, err
}
