package httpd_test

import (
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

func TestAnUnsavedScheduleListsItsNextTimes(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	var slots []time.Time
	s.want(200, "GET", "/v1/job_slots?cron=30+3+*+*+Sun&time_zone=Asia/Tokyo", "").into(t, &slots)
	if len(slots) != api.JobNextSlotsDefault || slots[0].UTC().Format("Mon 15:04") != "Sat 18:30" {
		t.Errorf("Sunday 03:30 in Tokyo has the slots %v", slots)
	}
	for query, want := range map[string]int{"": 0, "at=2001-01-01T00:00:00Z": 0, "at=2199-01-01T00:00:00.000Z": 1} {
		s.want(200, "GET", "/v1/job_slots?"+query, "").into(t, &slots)
		if len(slots) != want {
			t.Errorf("%q has the slots %v, want %d", query, slots, want)
		}
	}
	for query, field := range map[string]string{"cron=61+*+*+*+*": "cron", "every_ns=-1": "every_ns", "cron=@daily&time_zone=X": "time_zone"} {
		var problem api.Error
		s.want(400, "GET", "/v1/job_slots?"+query, "").into(t, &problem)
		if problem.Field != field {
			t.Errorf("%q is refused for the field %q, want %q", query, problem.Field, field)
		}
	}
}
