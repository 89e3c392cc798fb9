package hung_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/debvisor/debvisor/internal/lib/hung"
)

func TestABlockedCallIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var guard hung.Guard[int32]
		var calls atomic.Int32
		back := make(chan struct{})
		call := func() (int32, error) {
			<-back
			return calls.Add(1), nil
		}
		for range 3 {
			if _, err := guard.Do(t.Context(), "/nas", time.Second, call); err == nil {
				t.Error("a blocked call succeeded")
			}
		}
		close(back)
		synctest.Wait()
		if got, err := guard.Do(t.Context(), "/nas", time.Second, call); got != 2 || err != nil {
			t.Errorf("got call %d, %v", got, err)
		}
	})
}
