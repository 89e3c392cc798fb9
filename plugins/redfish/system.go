package redfish

import (
	"context"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

const (
	systemsPath = serviceRoot + "Systems" // where DMTF's schema puts the collection
	systemsMax  = 64                      // machines of one board that are looked at
	bookmarkMax = 256                     // bytes

	// readingAgeMax is how long Identity and Switch use a reading, which spares a slow BMC two requests before a power-off.
	readingAgeMax = 2 * time.Second
)

// system is what is read of a ComputerSystem.
type system struct {
	Name       string `json:"Id"`
	UUID       string
	PowerState string
	Links      struct{ Chassis []link }
	Actions    struct {
		Reset struct {
			Target  string   `json:"target"`
			Allowed []string `json:"ResetType@Redfish.AllowableValues"`
		} `json:"#ComputerSystem.Reset"`
	}

	path   string
	readAt time.Time // zero: it comes from a bookmark
}

// Bookmark returns where the machine was found, for Resume. It is empty unless the machine has a UUID to recognize it by.
func (b *Board) Bookmark() string {
	s := b.last.Load()
	if s == nil || len(s.UUID+s.path) > bookmarkMax {
		return ""
	}
	if _, known := api.SameMachine(s.UUID, s.UUID); !known {
		return ""
	}
	return s.UUID + " " + s.path
}

// Resume makes the first call start at a Bookmark of a Board with the same Config. If the machine is not there, it is searched for.
func (b *Board) Resume(bookmark string) {
	if uuid, at, ok := strings.Cut(bookmark, " "); ok {
		b.last.Store(&system{UUID: uuid, path: at})
	}
}

// recent is read, unless the machine has just been read.
func (b *Board) recent(ctx context.Context) (*system, error) {
	if s := b.last.Load(); s != nil && time.Since(s.readAt) < readingAgeMax {
		return s, nil
	}
	return b.read(ctx)
}

// read costs one request once the machine has been found.
func (b *Board) read(ctx context.Context) (*system, error) {
	last := b.last.Load()
	s, err := b.locate(ctx, last)
	if err != nil {
		return nil, err
	}
	if _, err := powerOf(s); err != nil {
		return s, nil // an invalid answer is not remembered
	}
	b.last.Store(s)
	if last == nil || last.readAt.IsZero() {
		return s, nil
	}
	if same, known := api.SameMachine(s.UUID, last.UUID); known && !same { // the caller has verified the other identity
		return nil, api.Errorf(api.CodeUnavailable, "the BMC has begun to report another system UUID").
			Do("check the BMC's address and system")
	}
	return s, nil
}

func (b *Board) locate(ctx context.Context, last *system) (*system, error) {
	if last == nil {
		return b.find(ctx)
	}
	s, status, err := b.readAt(ctx, last.path)
	if err != nil && !mayBeElsewhere(status) {
		return nil, err
	}
	if err == nil && s.UUID == last.UUID && s.PowerState != "" && b.selects(s) {
		return s, nil
	}
	return b.find(ctx)
}

// mayBeElsewhere excludes a silent BMC, and a rejected password, whose repetition would lock the account sooner.
func mayBeElsewhere(status int) bool { return status != 0 && status != http.StatusUnauthorized }

func (b *Board) selects(s *system) bool { return b.config.System == "" || s.Name == b.config.System }

func (b *Board) readAt(ctx context.Context, at string) (s *system, status int, err error) {
	s = &system{path: at}
	status, err = b.request(ctx, http.MethodGet, at, nil, s)
	s.readAt = time.Now()
	return s, status, err
}

// find searches the machine among the systems of the board.
func (b *Board) find(ctx context.Context) (*system, error) {
	members, err := b.systems(ctx)
	if err != nil {
		return nil, err
	}
	if b.config.System == "" && len(members) != 1 {
		return nil, api.Errorf(api.CodeInvalid, "the BMC manages %d systems", len(members)).At("system").
			Do("set system to the one that belongs to this node")
	}
	if i := slices.IndexFunc(members, func(m link) bool { return path.Base(m.ID) == b.config.System }); i > 0 {
		members[0], members[i] = members[i], members[0] // a path usually ends with the ID
	}
	for _, member := range members[:min(len(members), systemsMax)] {
		s, _, err := b.readAt(ctx, member.ID)
		if err != nil {
			return nil, err
		}
		if b.selects(s) {
			return s, nil
		}
	}
	return nil, api.Errorf(api.CodeInvalid, "the BMC has no system %s", b.config.System).At("system").
		Do("see /redfish/v1/Systems on the BMC")
}

// systems reads the service root only if the collection is not at its standard path.
func (b *Board) systems(ctx context.Context) ([]link, error) {
	var all struct{ Members []link }
	status, err := b.request(ctx, http.MethodGet, systemsPath, nil, &all)
	if err == nil && all.Members != nil || !mayBeElsewhere(status) {
		return all.Members, err
	}
	var root struct{ Systems link }
	if err := b.call(ctx, http.MethodGet, serviceRoot, nil, &root); err != nil {
		return nil, err
	}
	if err != nil && root.Systems.ID == systemsPath {
		return nil, err
	}
	err = b.call(ctx, http.MethodGet, root.Systems.ID, nil, &all)
	return all.Members, err
}
