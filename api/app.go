package api

import (
	"strings"
	"time"
)

// KindApp is the kind of App.
const KindApp = "app"

var appKind = describe[App](Kind{Name: KindApp, Plural: "apps", TenantScope: true, Access: AccessWorkload, Since: 3})

// Limits of apps.
const (
	AppsMax             = 1000 // of one tenant
	AppNameLengthMax    = 40   // leaves room for the names of its disks
	AppVersionLengthMax = 40
	AppObjectsMax       = 100
	AppSourceBytesMax   = 64 << 10
	AppValuesBytesMax   = 32 << 10 // of all variables, and of all outputs
	AppUpgradeTimeout   = time.Hour
)

// LabelApp marks the objects of an app with CATALOG/APP/NAME. A later installation finds the kept volumes by it.
const LabelApp = "debvisor/app"

// App is an installation of an app from a catalog.
type App struct {
	Meta
	Catalog   string            `json:"catalog"`
	App       string            `json:"app"`
	Version   string            `json:"version"`
	Variables map[string]string `json:"variables,omitzero" private:"secret" hide:"all"` // those that the user has set
	Outputs   []AppOutput       `json:"outputs,omitzero" private:"secret"`
	Objects   []AppObject       `json:"objects,omitzero"`
	HCL       string            `json:"hcl" private:"secret"` // of this version; an upgrade tells the user's edits from the publisher's by it

	Upgrade *AppUpgrade `json:"upgrade,omitzero"` // under way
	Error   string      `json:"error,omitzero"`   // why the last upgrade was aborted
}

// AppOutput is a value that an app shows after its installation.
type AppOutput struct {
	Name        string `json:"name"`
	Value       string `json:"value" hide:"all"`
	Description string `json:"description,omitzero"`
}

// AppObject is an object of an installation.
type AppObject struct {
	Kind string `json:"kind"`
	Name string `json:"name"` // as the app declares it; a VM may have been renamed since
	ID   string `json:"id,omitzero"`
	// of a VM: the volume that holds each declared disk, by the ID that it was created with
	Disks   map[string]string `json:"disks,omitzero"`
	Boot    string            `json:"boot,omitzero"`    // of a VM: the one of these disks that it boots from
	Unused  []string          `json:"unused,omitzero"`  // of a VM: such IDs of the disks that only an earlier version declared
	Volumes []string          `json:"volumes,omitzero"` // of a VM: the names of the separate volumes that it needs
}

// AppUpgrade is an upgrade that waits for VMs to shut down, so that their root disks can be replaced.
type AppUpgrade struct {
	Request  AppRequest `json:"request"`
	RunAs    RunAs      `json:"run_as"`
	Stopped  []string   `json:"stopped"` // IDs of the VMs to start again
	Deadline time.Time  `json:"deadline"`
}

// Validate implements Object.
func (a *App) Validate() error {
	var p problems
	a.check(&p, true)
	if len(a.Name) > AppNameLengthMax {
		_ = p.add("name", "has %d characters", len(a.Name)).Allow("at most %d", AppNameLengthMax)
	}
	p.addErr(CheckName("catalog", a.Catalog))
	p.addErr(CheckName("app", a.App))
	p.addErr(CheckAppVersion("version", a.Version))
	var variables, outputs int
	for name, value := range a.Variables {
		variables += len(name) + len(value)
	}
	for _, o := range a.Outputs {
		outputs += len(o.Name) + len(o.Value) + len(o.Description)
	}
	if variables > AppValuesBytesMax {
		_ = p.add("variables", "have %d bytes", variables).Allow("at most %d", AppValuesBytesMax)
	}
	if outputs > AppValuesBytesMax {
		_ = p.add("outputs", "have %d bytes", outputs).Allow("at most %d", AppValuesBytesMax)
	}
	if len(a.Objects) > AppObjectsMax {
		_ = p.add("objects", "has %d entries", len(a.Objects)).Allow("at most %d", AppObjectsMax)
	}
	return p.err()
}

// CheckAppVersion checks the version of an app.
func CheckAppVersion(field, version string) *Error {
	const characters = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.+-"
	if version == "" || len(version) > AppVersionLengthMax || version[0] < '0' || version[0] > '9' || strings.Trim(version, characters) != "" {
		return Invalid(field, "%q is not a version", CleanText(version, AppVersionLengthMax)).Allow("e.g. 1.4.0 or 2.0.0-rc.1")
	}
	return nil
}

// AppOffer is a version of an app in a catalog, as one tenant sees it.
type AppOffer struct {
	Catalog     string   `json:"catalog"`
	Name        string   `json:"name"`
	Version     string   `json:"version"`
	Description string   `json:"description,omitzero"`
	Versions    []string `json:"versions"`             // that the tenant may install, newest first
	Unavailable string   `json:"unavailable,omitzero"` // why the tenant may not install this version

	Variables []AppVariable `json:"variables,omitzero" hide:"all"` // omitted in lists
	HCL       string        `json:"hcl,omitzero"`                  // omitted in lists
}

// AppVariable is a setting of an app. Values are text; lists and maps are written in HCL or JSON.
type AppVariable struct {
	Name        string `json:"name"`
	Type        string `json:"type,omitzero"` // as in HCL, e.g. string, number, bool or list(string)
	Description string `json:"description,omitzero"`
	Default     string `json:"default,omitzero"`
	Required    bool   `json:"required,omitzero"`
	Secret      bool   `json:"secret,omitzero"` // the value is the name of a secret
}

// Changes to an installation.
const (
	AppActionInstall = "install"
	AppActionUpgrade = "upgrade"
	AppActionRemove  = "remove"
)

// AppRequest installs, upgrades or removes an app.
type AppRequest struct {
	Action    string            `json:"action,omitzero"`    // for previews and image imports: install, upgrade or remove
	Catalog   string            `json:"catalog,omitzero"`   // for install
	App       string            `json:"app,omitzero"`       // for install
	Version   string            `json:"version,omitzero"`   // default: the newest approved version
	Variables map[string]string `json:"variables,omitzero"` // an upgrade keeps the ones that are omitted
	Unset     []string          `json:"unset,omitzero"`     // variables that an upgrade resets to their defaults
	Digest    string            `json:"digest,omitzero"`    // of the confirmed preview; the request is refused if its plan differs
}

// States of an image that an app needs.
const (
	AppImageMissing     = "missing"
	AppImageDownloading = "downloading"
	AppImageReady       = "ready"
)

// AppImage is an image that an installation or an upgrade creates disks from.
type AppImage struct {
	Tenant string    `json:"tenant"`
	Name   string    `json:"name"`
	State  string    `json:"state"`         // missing, downloading or ready
	Task   string    `json:"task,omitzero"` // of the download
	Signed bool      `json:"signed"`
	Score  VulnScore `json:"score"`
}

// AppPreview is the plan of an AppRequest.
type AppPreview struct {
	Catalog string      `json:"catalog"`
	App     string      `json:"app"`
	Version string      `json:"version"`
	From    string      `json:"from,omitzero"` // the installed version
	Digest  string      `json:"digest"`
	Diff    string      `json:"diff"` // as debvisor plan prints it
	Plan    Plan        `json:"plan"` // with placements, costs and notes
	Images  []AppImage  `json:"images,omitzero"`
	Outputs []AppOutput `json:"outputs,omitzero"`

	Unchanged bool `json:"unchanged,omitzero"`
	// why the images must be imported and scanned first; the plan may be empty until then
	Blocked string `json:"blocked,omitzero"`
	// why the change is refused for the moment: the guest of a deleted VM is still shutting down
	Waiting string `json:"waiting,omitzero"`
}

// AppStatus is an installation with the state of its VMs.
type AppStatus struct {
	Installation App      `json:"installation"`
	State        string   `json:"state"`              // running, starting, stopped, degraded, upgrading or installed
	Problem      string   `json:"problem,omitzero"`   // an aborted upgrade, or a missing object
	Available    string   `json:"available,omitzero"` // a newer version that is approved
	Withdrawn    string   `json:"withdrawn,omitzero"` // why the installed version was withdrawn
	VMs          []AppVM  `json:"vms"`
	Volumes      []string `json:"volumes"` // that upgrades and the removal keep
}

// AppVM is a VM of an installation.
type AppVM struct {
	Name      string    `json:"name"`
	State     string    `json:"state"` // of its instance, or missing
	Addresses []string  `json:"addresses,omitzero"`
	Score     VulnScore `json:"score"`
}
