package plugintest

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// TransferStore is an adapter under test.
type TransferStore interface {
	plugins.Storage
	plugins.Transfers
}

// TransferRig is one adapter, with what reaches into its volumes.
type TransferRig struct {
	Kind  PoolKind
	Store TransferStore
	// Write puts a text at the beginning of a volume, and Read finds it there.
	Write func(t testing.TB, s plugins.Source, text string)
	Read  func(t testing.TB, s plugins.Source) string
	// Take adds a snapshot to a volume, and ReadAt is Read at one.
	Take   func(t testing.TB, s plugins.Source, name string)
	ReadAt func(t testing.TB, s plugins.Source, name string) string
}

// Transfers checks one adapter. Both ends are in one pool, under different IDs.
func Transfers(t *testing.T, m TransferRig) {
	pool := m.Kind.New(t)
	blank := func() plugins.Stored {
		made, err := m.Store.CreateVolume(t.Context(), pool, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatQCOW2, SizeBytes: 4 * api.MiB})
		if err != nil {
			t.Fatal(err)
		}
		return made
	}
	source, moments := blank(), map[string]string{}
	for _, text := range []string{"first", "\x00\x00\x00"} { // zeros are a difference too
		name := uuid.NewString()
		m.Write(t, source.Source, text)
		m.Take(t, source.Source, name)
		moments[name] = text
	}
	m.Write(t, source.Source, "now")
	var sent []byte
	for _, inUse := range []bool{false, true} {
		to := blank()
		sent = Send(t, m.Store, pool, source.ID, inUse)
		r := bytes.NewBuffer(slices.Concat(sent, []byte("next")))
		if err := m.Store.ReceiveVolume(t.Context(), pool, to.ID, r); err != nil || r.String() != "next" {
			t.Fatalf("in use %v: got %v, with %d bytes left of 4", inUse, err, r.Len())
		}
		if got := m.Read(t, to.Source); strings.HasPrefix(got, "now") == inUse {
			t.Errorf("in use %v: it arrived with %.8q", inUse, got)
		}
		m.Write(t, to.Source, "later")
		for name, want := range moments {
			if got := m.ReadAt(t, to.Source, name); !strings.HasPrefix(got, want) {
				t.Errorf("in use %v: a snapshot has %.8q, want %q", inUse, got, want)
			}
		}
	}
	cut := blank()
	wantCode(t, m.Store.ReceiveVolume(t.Context(), pool, cut.ID, strings.NewReader("no volume at all")), api.CodeInvalid, "ReceiveVolume of other bytes")
	if m.Store.ReceiveVolume(t.Context(), pool, cut.ID, bytes.NewReader(sent[:len(sent)-1])) == nil {
		t.Error("a stream without its last byte was taken")
	}
	wantCode(t, m.Store.DeleteVolume(t.Context(), pool, cut.ID), "", "DeleteVolume of what was cut off")
	wantCode(t, m.Store.SendVolume(t.Context(), pool, plugins.Transfer{ID: cut.ID}, io.Discard), api.CodeNotFound, "SendVolume of an unknown volume")
}

// Send is what SendVolume writes of a volume.
func Send(t testing.TB, s plugins.Transfers, pool plugins.PoolSpec, id string, inUse bool) []byte {
	t.Helper()
	var sent bytes.Buffer
	var last plugins.Progress
	err := s.SendVolume(t.Context(), pool, plugins.Transfer{ID: id, InUse: inUse, Tell: func(p plugins.Progress) { last = p }}, &sent)
	if err != nil || last.TotalBytes == 0 || last.LeftBytes != 0 {
		t.Fatalf("SendVolume: %v, and its progress ended at %+v", err, last)
	}
	return sent.Bytes()
}
