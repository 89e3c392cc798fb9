package commandoutput

import (
	"regexp"
	"sync"
)

var failure = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?s)((?:exit status|exited with status|exit code) -?\d+|signal: [a-z ()]+|timed out after \S+): .*`)
})

// Cut ends a reason after the result of a failed command, because its output can quote a confidential file.
func Cut(reason string) string {
	return failure().ReplaceAllString(reason, "$1")
}
