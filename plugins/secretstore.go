package plugins

import (
	"context"
	"time"
)

// SecretStore has the values of secrets: the cluster's own, which is sealed, or
// one outside of it. It is safe for concurrent use. Each call blocks until there
// is an answer, ctx ends, or the store has had its time, half a minute at most.
//
// What is not there, or was deleted, is CodeNotFound; what may not be had,
// CodeForbidden; a place that the store cannot have, or what is no value
// of 1 to api.SecretValueMax bytes, CodeInvalid; a store that is away, sealed, slow,
// or answers what makes no sense, CodeUnavailable. Errors hold no value and
// nothing that the store has said.
type SecretStore interface {
	// Read is the value at a place.
	Read(ctx context.Context, at SecretPlace) (SecretValue, error)
	// Version is the version of the value that Read would give. Nobody learns the
	// value by it. A value that is replaced gets another version.
	Version(ctx context.Context, at SecretPlace) (uint64, error)
	// Close gives back what the store has granted. The store is used no more.
	Close(ctx context.Context) error
}

// SecretPlace is where in a store a value is.
type SecretPlace struct {
	Tenant string // whose it is; no place of one tenant is one of another
	Path   string // as it is written, with "/"
	Field  string // of several at the path; empty in the sealed store, whose values have none
	VM     string // ID of the VM that needs the value

	// Since is when an earlier tenant with that name was deleted. A value from before that counts as missing.
	Since time.Time
}

// SecretValue is a value, and what tells it from the one before.
type SecretValue struct {
	Value   []byte
	Version uint64
}

// SecretKeeper is a SecretStore in which values can be put, too.
type SecretKeeper interface {
	SecretStore
	// Held is the value at a place, and none where there is none, with the version
	// that Put wants.
	Held(ctx context.Context, at SecretPlace) (SecretValue, error)
	// Put makes a version with this value of the version that is named, and returns
	// its number. Other fields at the path stay, and with an empty value all of them.
	// It is CodeConflict where another
	// version is the newest; whoever puts with an older one comes too late.
	Put(ctx context.Context, at SecretPlace, value SecretValue) (version uint64, err error)
}
