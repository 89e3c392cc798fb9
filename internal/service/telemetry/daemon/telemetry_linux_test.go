package daemon

import (
	"encoding/json"
	"testing"

	"github.com/debvisor/debvisor/api/trace"
	"github.com/debvisor/debvisor/cluster/tunnel"
)

func TestAFullBatchOfNoticesFitsATunnel(t *testing.T) {
	t.Parallel()
	one, _ := json.Marshal(trace.Notice{Trace: trace.ID{}.String(), Reason: trace.Failed})
	if size := noticesMax*(len(one)+1) + 100; size > tunnel.HeaderMax {
		t.Errorf("it has %d bytes", size)
	}
}
