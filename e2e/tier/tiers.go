package main

import (
	"regexp"
	"slices"
	"strings"
)

// step is one run of go test.
type step struct {
	name     string
	tags     []string       // build tags
	requires string         // run only the files that this tag adds; empty: all files that build
	packages []string       // patterns such as ./api/...; empty: all packages
	except   []string       // patterns of packages to omit
	only     *regexp.Regexp // names of tests; nil: all
	skip     *regexp.Regexp // names of tests to omit; nil: none
	flags    []string       // for go test
	env      []string       // added to its environment
}

// A tier also builds the files of the tiers below it, so that it can use their helpers.
var (
	e2eTags  = []string{"e2e", "planted"}
	labTags  = []string{"e2e", "lab"}
	soakTags = []string{"e2e", "lab", "soak"}
)

var (
	// smokePackages start real processes in the gate.
	smokePackages = []string{"./e2e/cluster", "./e2e/demo", "./e2e/lifecycle"}
	// racePackages share memory between goroutines. ./ha/... is omitted: under the race detector it
	// needs more than eight minutes on two cores.
	racePackages = []string{"./fsm", "./cluster/...", "./agent/...", "./api/...", "./plugins/...", "./internal/...", "./cmd/..."}

	serial = []string{"-p=1", "-parallel=1"}
)

// The lab is divided by package and by name. A test that none of these matches belongs to lab-guests.
var (
	libvirtPackages = []string{"./plugins/libvirt"}
	storagePackages = []string{"./plugins/dir", "./plugins/lvm", "./plugins/rbd", "./plugins/scsi", "./plugins/zfs",
		"./agent/internal/sanpool"}
	hostPackages     = []string{"./e2e/lab", "./ha/...", "./plugins/bridge"}
	assignedPackages = slices.Concat(libvirtPackages, storagePackages, hostPackages)

	storageTests = "Ceph|StorageShuts|SingleFiles|IncrementsOnZFS|RealZFSMirror"
	hostTests    = "OnDebian|NetworkBackend|ThatCuts"
	kvmTests     = "OnRealKVM"
	xenTests     = "OnRealXen"
	dom0Tests    = "OfTheXenAdapter"
	appTests     = "RealApps|RealImageAndItsVM|TutorialWorks"
	// concurrentTests call the libvirt adapter from several goroutines, so they run under the race detector.
	concurrentTests = "AtOnce|HungDaemon|StreamDrops|(Hypervisor|Migrator)KeepsItsContract"

	labSerial = append([]string{"-timeout=2h"}, serial...)
	labPairs  = []string{"-timeout=70m", "-parallel=2"}
)

// labParts are the tiers that the name "lab" stands for.
var labParts = []string{"lab-libvirt", "lab-storage", "lab-guests", "lab-hosts", "lab-kvm", "lab-xen", "lab-xen-adapter", "lab-apps"}

// tiers are named after their make targets.
var tiers = map[string][]step{
	"test": {
		// These tests have small heaps, so they would spend much of their time collecting garbage.
		{name: "unit", except: smokePackages, flags: []string{"-p=3", "-parallel=4", "-timeout=15m"}, env: []string{"GOGC=400"}},
		{name: "smoke", packages: smokePackages, flags: append([]string{"-timeout=15m"}, serial...)},
	},
	"race": {
		{name: "race", tags: []string{"e2e", "race"}, packages: racePackages, flags: []string{"-race", "-timeout=90m"}},
	},
	"e2e": {
		{name: "packages", tags: e2eTags, requires: "e2e", except: []string{"./e2e/..."}, flags: []string{"-timeout=30m"}},
		// Tests of whole clusters mostly wait, so three fit on two cores.
		{name: "clusters", tags: []string{"e2e"}, requires: "e2e", packages: []string{"./e2e/..."},
			flags: []string{"-p=1", "-parallel=3", "-timeout=90m"}},
	},
	"lab-libvirt": {
		{name: "adapter", tags: labTags, requires: "lab", packages: libvirtPackages,
			skip: anyOf(storageTests, concurrentTests), flags: labPairs},
		{name: "race", tags: append([]string{"race"}, labTags...), requires: "lab", packages: libvirtPackages,
			only: anyOf(concurrentTests), skip: anyOf(storageTests), flags: append([]string{"-race"}, labPairs...)},
	},
	"lab-storage": {
		{name: "pools", tags: labTags, requires: "lab", packages: storagePackages, flags: labSerial},
		{name: "guests", tags: labTags, requires: "lab", except: slices.Concat(storagePackages, hostPackages),
			only: anyOf(storageTests), flags: labSerial},
	},
	"lab-guests": {
		{name: "clusters", tags: labTags, requires: "lab", except: assignedPackages,
			skip: anyOf(storageTests, hostTests, kvmTests, xenTests, dom0Tests, appTests), flags: labSerial},
	},
	"lab-hosts": {
		{name: "kernel", tags: labTags, requires: "lab", packages: hostPackages, flags: labSerial},
		{name: "debian", tags: labTags, requires: "lab", except: assignedPackages,
			only: anyOf(hostTests), skip: anyOf(storageTests), flags: labSerial},
	},
	"lab-kvm": {
		{name: "kvm", tags: labTags, requires: "lab", except: assignedPackages,
			only: anyOf(kvmTests), skip: anyOf(storageTests, hostTests), flags: labSerial},
	},
	"lab-xen": {
		{name: "xen", tags: labTags, requires: "lab", except: assignedPackages,
			only: anyOf(xenTests), skip: anyOf(storageTests, hostTests, kvmTests, appTests), flags: labSerial},
	},
	"lab-xen-adapter": {
		{name: "dom0", tags: labTags, requires: "lab", except: assignedPackages,
			only: anyOf(dom0Tests), skip: anyOf(storageTests, hostTests, kvmTests, xenTests, appTests), flags: labPairs},
	},
	"lab-apps": {
		{name: "debian", tags: labTags, requires: "lab", except: assignedPackages,
			only: anyOf(appTests), skip: anyOf(storageTests, hostTests, kvmTests), flags: labSerial},
	},
	"soak": {
		long("simulation", "./ha/hatest", "NoVMRunsTwice"),
		long("virtual", "./cluster", "VirtualNodes|PowerLossAtAnyWrite"),
		long("hosts", "./e2e/cluster", "BadDisksLoseNothing|FailoverInFigures|RealGuestsFailOver"),
		{name: "history", tags: soakTags, requires: "soak", flags: append([]string{"-timeout=0"}, serial...)},
	},
	"prove": {
		long("simulation", "./ha/hatest", "NoVMRunsTwice"), // alone, because it measures the CPU time of its process
		{name: "rules", tags: labTags, packages: []string{"./ha/...", "./fsm/..."}, flags: []string{"-timeout=0", "-skip=NoVMRunsTwice"}},
		long("virtual", "./cluster", "Virtual|PlantedBugs|PowerLoss|AllVotersMayMove|AMachineJoinsWhereANodeWas"),
		long("hosts", "./e2e/cluster", "BadDisksLoseNothing|FailoverInFigures|HTTPIsLinearizable|WallClocksThatJump|"+
			"VMsAreManagedWithoutAMajority|AClusterThatLostItsMajorityIsRecovered|HostsAreSupervised|GossipDecidesNothing|"+
			"EitherLinkMayFail|FallbackLinkSurvives|"+
			"BoardsBringVMsBack|RealGuestsFailOver|StorageShutsARealGuestOut|GuestsUnderTheLeaseMove|RealGuestMigrates"),
	},
}

// expand replaces "lab" with its parts.
func expand(names ...string) (expanded []string) {
	for _, name := range names {
		if name == "lab" {
			expanded = append(expanded, labParts...)
		} else {
			expanded = append(expanded, name)
		}
	}
	return expanded
}

func anyOf(patterns ...string) *regexp.Regexp { return regexp.MustCompile(strings.Join(patterns, "|")) }

// long is a step that runs tests of other tiers without a timeout; the Makefile raises their trial counts.
func long(name, pkg, prefixes string) step {
	return step{
		name: name, tags: slices.Concat(labTags, []string{"planted"}), packages: []string{pkg},
		only: regexp.MustCompile("^Test(" + prefixes + ")"), flags: append([]string{"-timeout=0"}, serial...),
	}
}
