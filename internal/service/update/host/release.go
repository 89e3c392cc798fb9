package host

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

const (
	notPackaged  = "the package debvisor is not installed; install its .deb on the host with apt"
	noRepository = "no apt repository offers debvisor; add one to the host's apt sources and refresh the package lists, " +
		"or install the new .deb on the host with apt"
)

// These match the output of apt-cache policy. A missing version is "(none)", and dpkg's own list is no "Packages" file.
var (
	installedVersion = lazy.Regexp(`(?m)^  Installed: (\d\S*)$`)
	candidateVersion = lazy.Regexp(`(?m)^  Candidate: (\d\S*)$`)
	repositoryIndex  = lazy.Regexp(`(?m)^ +-?\d+ .* Packages$`)
)

// ParsePolicy reads the output of apt-cache policy for the package debvisor. running is the release of this agent.
func ParsePolicy(output, running string) api.ReleaseStatus {
	status := api.ReleaseStatus{Running: running}
	installed := installedVersion().FindStringSubmatch(output)
	if installed == nil {
		status.Problem = notPackaged
		return status
	}
	status.Installed = installed[1]
	if candidate := candidateVersion().FindStringSubmatch(output); candidate != nil && repositoryIndex().MatchString(output) {
		status.Candidate = candidate[1]
	} else if status.Installed == running { // otherwise a .deb was installed by hand, and only the restart is left
		status.Problem = noRepository
	}
	return status
}
