package cluster

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// versionCompressedJournal is the cluster version from which no node can go back to a release that reads only plain records.
const versionCompressedJournal = 3

// identityFile is the content of fileIdentity.
type identityFile struct {
	Identity
	// ClusterVersion is written once a version after the first is active, so that an older release exits before it
	// opens any store. The first release calls a file with an unknown field damaged and prints that field's name,
	// so the name is the message.
	ClusterVersion uint32 `json:"NOT DAMAGED: keep this directory and upgrade this node. It needs a newer cluster version,omitzero"`
}

func newIdentityFile(id Identity, version uint32) identityFile {
	if version == fsm.VersionMin {
		version = 0
	}
	return identityFile{id, version}
}

// readIdentity refuses a directory whose cluster version this binary does not support.
func (d *dataDir) readIdentity() (identityFile, error) {
	var file identityFile
	err := d.readJSON(fileIdentity, &file)
	if err == nil && file.ClusterVersion > fsm.VersionMax {
		err = api.Errorf(api.CodeConflict, "%s has cluster version %d, and this release supports up to %d",
			d.path, file.ClusterVersion, fsm.VersionMax).Do("upgrade this node")
	}
	return file, err
}

// recordVersion writes an activated cluster version to the data directory. If that fails, an older
// release still stops, but only when it reads the activation in the log.
func (s *Server) recordVersion(version uint32) {
	if version >= versionCompressedJournal {
		s.journal.AllowCompression()
	}
	file, err := s.dir.readIdentity()
	if err == nil && file.ClusterVersion < version {
		file.ClusterVersion = version
		err = s.dir.writeJSON(fileIdentity, file)
	}
	if err != nil {
		s.logger.Warn("cannot record the cluster version in the data directory", "error", err)
	}
}

// noteVersion calls activated when the state has reached a newer cluster version.
func (m *machine) noteVersion() {
	if v := m.state.Read().ClusterVersion(); v > max(m.version, fsm.VersionMin) && m.activated != nil {
		m.version = v
		m.activated(v)
	}
}
