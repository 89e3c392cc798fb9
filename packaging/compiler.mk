# The settings of the Go compiler (docs/building.md). The Makefile includes this file.

# Builds, linters and tests share these settings, so that the dependencies are compiled once.
# VCS stamping is off: git refuses to answer in a checkout that belongs to another user.
export CGO_ENABLED := 0
export GOFLAGS := $(strip $(GOFLAGS) $(filter-out $(GOFLAGS),-trimpath -buildvcs=false))

# Binaries that are shipped or measured are fully optimized, as is any target with OPTIMIZE=1.
export OPTIMIZE := $(or $(OPTIMIZE),$(filter deb iso release image image-scan bench bench-compare,$(MAKECMDGOALS)))

# All builds hash long type names in the symbols of generic functions, which makes the binary smaller.
SHORT_NAMES := -d=maxshapelen=64

# Without OPTIMIZE, Go code is compiled without debug information and inlining, which is much quicker (docs/building.md).
# The packages in which tests and linters spend their time keep inlining. A GOFLAGS that has -gcflags is left as it is.
QUICK := -dwarf=false $(SHORT_NAMES)
INLINED := std golang.org/x/crypto/... golang.org/x/tools/... honnef.co/... github.com/klauspost/... \
  github.com/hashicorp/go-immutable-radix/... github.com/coder/websocket
ifeq ($(OPTIMIZE)$(findstring -gcflags,$(GOFLAGS)),)
GOFLAGS += '-gcflags=all=-l $(QUICK)' $(foreach pattern,$(INLINED),'-gcflags=$(pattern)=$(QUICK)')
else ifeq ($(findstring -gcflags,$(GOFLAGS)),)
GOFLAGS += -gcflags=all=$(SHORT_NAMES)
endif

# The compiler, the linker and vet collect garbage less often. This does not change their output.
ifeq ($(findstring -toolexec,$(GOFLAGS)),)
GOFLAGS += '-toolexec=env GOGC=400 GOMEMLIMIT=3GiB'
endif

BUILD := go build -ldflags '-s -w'
