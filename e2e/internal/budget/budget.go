// Package budget holds the limits on the time of each make target, and on the size of the binary. A miss is reported, and fails no
// test. The remedy is to split the work or make it faster, never to raise the number.
package budget

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// BinaryBytes limits the stripped binary of a release.
const BinaryBytes = 110 << 20

// minutes are for two cores and a warm build cache, unless they say otherwise.
var minutes = map[string]int{
	"demo":  5,  // with empty caches, until the first guest has booted
	"test":  10, // after make demo; 14 with empty caches, and 3 after an edit to one service
	"check": 15, // together with make test, as .ci/run counts it
	"race":  30,
	"e2e":   40,
	"lab":   35, // for each part
	"prove": 30,
}

// Start is when the user's command began. make passes that on, so that installing and compiling count too.
func Start() time.Time {
	seconds, err := strconv.ParseInt(os.Getenv("BUDGET_START"), 10, 64)
	if err != nil {
		return time.Now()
	}
	return time.Unix(seconds, 0)
}

// Compare puts the time of a make target beside its budget.
func Compare(target string, took time.Duration) string {
	took = took.Round(time.Second)
	family, _, _ := strings.Cut(target, "-")
	limit := time.Duration(minutes[family]) * time.Minute
	switch {
	case limit == 0: // the user chooses its length
		return took.String()
	case took > limit:
		return fmt.Sprintf("%s (OVER the budget of %s)", took, limit)
	}
	return fmt.Sprintf("%s (budget: %s)", took, limit)
}
