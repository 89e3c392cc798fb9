package service

import (
	"regexp"
	"sync"
)

var commandOutput = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?s)((?:exit status|exited with status|exit code) -?\d+|signal: [a-z ()]+|timed out after \S+): .*`)
})

// WithoutCommandOutput cuts a reason after the result of a failed command, because its output can quote a confidential file.
func WithoutCommandOutput(reason string) string {
	return commandOutput().ReplaceAllString(reason, "$1")
}
