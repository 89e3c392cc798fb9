package plugintest

import (
	"context"
	"errors"
	"testing"
)

func (s *hypervisorSuite) contexts(t *testing.T) {
	h := s.open(t)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	spec := s.Spec(t)
	s.removeAtEnd(t, spec.ID)
	if err := h.Start(ended, spec); !errors.Is(err, context.Canceled) {
		t.Errorf("Start with an ended context: %v", err)
	}
	if _, err := h.Domains(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("Domains with an ended context: %v", err)
	}
	if d := find(t, h, spec.ID); d != nil {
		t.Errorf("a start that was given up left %+v", d)
	}
}
