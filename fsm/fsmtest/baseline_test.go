package fsmtest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/fsm/fsmtest"
)

func TestBaselinesOfCustomMetricsNeedVersion3AndAreLimited(t *testing.T) {
	for version, want := range map[uint32]int{2: 0, 3: api.CustomBaselinesMax} {
		m := fsmtest.NewMachine()
		apply := func(e fsm.Entry) *api.Error {
			e.Time = time.Date(2027, 1, 4, 9, 0, 0, 0, time.UTC)
			out, _, err := m.Append(e)
			if err != nil {
				t.Fatal(err)
			}
			return out.Err
		}
		const id = "11111111-1111-4111-8111-111111111111"
		refusal := apply(fsm.InitCluster.Entry(fsm.ClusterInit{ClusterID: id, Region: "here", Version: version,
			Node: fsm.NodeJoin{ID: id, Name: "n1", Address: "127.0.0.1:1"},
			Key:  fsm.KeyCreate{Name: "root", Hash: strings.Repeat("0", 64), Role: api.RoleAdmin}}))
		for i := 0; i <= want && refusal == nil; i++ {
			refusal = apply(fsm.SetBaseline.Entry(api.Baseline{Kind: api.BaselineKindMetric, Object: fmt.Sprint("default/queue_", i)}))
		}
		if got := fsm.Baselines.Len(m.FSM.Read()); got != want || refusal == nil || (refusal.Field == "kind") != (version == 2) {
			t.Errorf("version %d: %d baselines, then %v", version, got, refusal)
		}
	}
}
