package libvirt

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"io"
	"net"
	"os"
	"strings"

	"github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// diskSourceXML is where the bytes of a disk are: one of a file, a block device
// and an image that QEMU reaches over the network.
type diskSourceXML struct {
	File     string          `xml:"file,attr,omitempty"`
	Dev      string          `xml:"dev,attr,omitempty"`
	Pool     string          `xml:"pool,attr,omitempty"` // with Volume: only in unmanaged domains
	Volume   string          `xml:"volume,attr,omitempty"`
	Protocol string          `xml:"protocol,attr,omitempty"`
	Name     string          `xml:"name,attr,omitempty"`
	Hosts    []sourceHostXML `xml:"host"`
	Auth     *sourceAuthXML  `xml:"auth"`

	Labels []sourceLabelXML `xml:"seclabel"`
}

type sourceHostXML struct {
	Name string `xml:"name,attr"`
	Port string `xml:"port,attr,omitempty"`
}

type sourceAuthXML struct {
	User   string          `xml:"username,attr"`
	Secret sourceSecretXML `xml:"secret"`
}

type sourceSecretXML struct {
	Type string `xml:"type,attr"`
	UUID string `xml:"uuid,attr,omitempty"`
}

const (
	protocolRBD = "rbd"
	keyringMax  = 64 << 10 // bytes of a file with keys of Ceph
)

// sourceXML is how a source stands in the definition of a disk of that type.
func sourceXML(s plugins.Source) (diskType string, source *diskSourceXML) {
	switch s.Kind {
	case plugins.SourceBlock:
		return "block", &diskSourceXML{Dev: s.Path}
	case plugins.SourceRBD:
		pool, namespace, image := s.RBDImage()
		if namespace != "" {
			pool += "/" + namespace
		}
		x := &diskSourceXML{Protocol: protocolRBD, Name: pool + "/" + image}
		for _, monitor := range strings.Split(s.Ceph.Monitors, ",") {
			if host, port, err := net.SplitHostPort(monitor); err == nil {
				x.Hosts = append(x.Hosts, sourceHostXML{Name: host, Port: port})
			}
		}
		if s.Ceph.User != "" {
			x.Auth = &sourceAuthXML{User: s.Ceph.User, Secret: sourceSecretXML{Type: "ceph", UUID: secretID(s.Ceph)}}
		}
		return "network", x
	}
	return "file", &diskSourceXML{File: s.Path, Labels: labelsOf(s)}
}

// path is the plugins.Source.Path of a source; empty: no disc, or something that
// is none of debvisor's.
func (s *diskSourceXML) path() string {
	switch {
	case s == nil:
		return ""
	case s.Protocol == protocolRBD:
		return "rbd:" + s.Name
	}
	return cmp.Or(s.File, s.Dev)
}

func (s *diskSourceXML) is(source plugins.Source) bool {
	return source.Path != "" && s.path() == source.Path
}

// secretSpace is the namespace of the IDs of libvirt's secrets (RFC 9562,
// version 5): the same access has the same one on every machine and after each
// restart of the daemon.
func secretSpace() uuid.UUID { return uuid.MustParse("0f1c52d4-5d7e-4a86-9d2c-5a1c3a8a0c5e") }

func secretID(a plugins.CephAccess) string {
	return uuid.NewSHA1(secretSpace(), []byte(a.User+"\n"+a.Monitors+"\n"+a.Keyring)).String()
}

// lendKeys gives libvirt the keys of the sources, for as long as the daemon
// runs: it keeps them in memory, tells them nobody, and needs them when QEMU
// opens a disk. A daemon that has them is given them again, since keys change.
func (h *Hypervisor) lendKeys(ctx context.Context, c *conn, sources ...plugins.Source) error {
	lent := map[string]bool{}
	for _, s := range sources {
		if err := reachable(ctx, c, s); err != nil {
			return err
		}
		if s.Kind != plugins.SourceRBD || s.Ceph.User == "" || lent[secretID(s.Ceph)] {
			continue
		}
		lent[secretID(s.Ceph)] = true
		key, err := readKey(s.Ceph.Keyring, s.Ceph.User)
		if err != nil {
			return err
		}
		text, err := secretXML(s.Ceph)
		if err != nil {
			return err
		}
		err = c.call(ctx, func(l *libvirt.Libvirt) error {
			secret, err := l.SecretDefineXML(text, 0)
			if err != nil {
				return err
			}
			return l.SecretSetValue(secret, key, 0)
		})
		if err != nil {
			return fmt.Errorf("give libvirt the key of client.%s: %w", s.Ceph.User, err)
		}
	}
	return nil
}

// secretXML defines a secret without its value.
func secretXML(a plugins.CephAccess) (string, error) {
	type usage struct {
		Type string `xml:"type,attr"`
		Name string `xml:"name"`
	}
	raw, err := xml.Marshal(struct {
		XMLName   xml.Name `xml:"secret"`
		Ephemeral string   `xml:"ephemeral,attr"`
		Private   string   `xml:"private,attr"`
		UUID      string   `xml:"uuid"`
		Usage     usage    `xml:"usage"`
	}{Ephemeral: "yes", Private: "yes", UUID: secretID(a), Usage: usage{"ceph", "debvisor client." + a.User + " " + secretID(a)}})
	if err != nil {
		return "", fmt.Errorf("encode secret: %w", err)
	}
	return string(raw), nil
}

// readKey finds the user's key in a keyring of Ceph. No error shows any of it.
func readKey(path, user string) ([]byte, error) {
	refuse := func(format string, args ...any) error {
		return api.Errorf(api.CodeUnavailable, "keyring %s %s", path, fmt.Sprintf(format, args...)).
			Do("recreate it, readable only by root: ceph auth get client.%s -o %s", user, path)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, refuse("cannot be read: %v", err)
	}
	defer func() { _ = f.Close() }()
	raw, err := io.ReadAll(io.LimitReader(f, keyringMax+1))
	if err != nil || len(raw) > keyringMax {
		return nil, refuse("cannot be read, or is larger than %d bytes", keyringMax)
	}
	key, err := findKey(string(raw), user)
	if err != nil {
		return nil, refuse("%v", err)
	}
	return key, nil
}

// findKey reads a keyring: sections [client.USER] with lines "key = BASE64".
func findKey(text, user string) ([]byte, error) {
	section := ""
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "[") && strings.HasSuffix(line, "]") {
			section = strings.TrimSpace(line[1 : len(line)-1])
			continue
		}
		name, value, found := strings.Cut(line, "=")
		if !found || section != "client."+user || strings.TrimSpace(name) != "key" {
			continue
		}
		key, err := base64.StdEncoding.DecodeString(strings.TrimSpace(value))
		if err != nil || len(key) == 0 {
			return nil, fmt.Errorf("has a key for client.%s that is not valid base64", user)
		}
		return key, nil
	}
	return nil, fmt.Errorf("has no key for client.%s", user)
}

// sourcesOf is every source of a spec.
func sourcesOf(spec plugins.DomainSpec) []plugins.Source {
	var out []plugins.Source
	for _, d := range spec.Disks {
		out = append(out, d.Source)
	}
	for _, d := range spec.CDROMs {
		if d.Source.Path != "" {
			out = append(out, d.Source)
		}
	}
	return out
}

// namespacesSince is the version of libvirt that tells QEMU the namespace of an image of Ceph. Older
// ones take it for a part of the name, and QEMU finds no such image.
const namespacesSince = 11_006_000

// reachable says early and in words that a guest cannot open a source.
func reachable(ctx context.Context, c *conn, s plugins.Source) error {
	_, namespace, _ := s.RBDImage()
	if s.Kind != plugins.SourceRBD || namespace == "" {
		return nil
	}
	return c.call(ctx, func(l *libvirt.Libvirt) error {
		version, err := l.ConnectGetLibVersion()
		if err == nil && version < namespacesSince {
			return api.Errorf(api.CodeConflict, "a disk is in Ceph namespace %s, but this node's libvirt does not support namespaces", namespace).
				Do("move the volume to a pool without one, or install libvirt 11.6 or newer")
		}
		return err
	})
}
