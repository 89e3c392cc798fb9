package node

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
)

// FilePlace is the file of the data directory that keeps what init, join or
// restore were told, so that the agent need not be told again.
const FilePlace = "place.json"

// ListenDefault is where a node listens unless it is told otherwise.
const ListenDefault = "0.0.0.0:" + cluster.DefaultPort

// KeptPlace is where a node was made to live.
type KeptPlace struct {
	Listen    string `json:"listen"`
	Advertise string `json:"advertise"`
	Witness   bool   `json:"witness,omitzero"`
}

// SettlePlace fills in what neither the configuration nor a flag says, from
// what the node was made with.
func (c *Config) SettlePlace() error {
	name := filepath.Join(c.DataDir, FilePlace)
	var made KeptPlace
	raw, err := os.ReadFile(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return fmt.Errorf("read saved addresses: %w", err)
	default:
		if err := json.Unmarshal(raw, &made); err != nil {
			return api.Errorf(api.CodeUnavailable, "%s is damaged: %v", name, err).Do("delete the file, and specify --listen and --advertise")
		}
	}
	moved := c.Listen != "" && c.Listen != made.Listen
	c.Listen = cmp.Or(c.Listen, made.Listen, ListenDefault)
	c.Witness = c.Witness || made.Witness
	if c.Advertise != "" {
		return nil
	}
	c.Advertise = made.Advertise
	host, port, err := net.SplitHostPort(c.Listen)
	if err != nil || !moved {
		return nil
	}
	// It listens elsewhere than it was made to: others follow the port, and the
	// address where one is named.
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host, _, err = net.SplitHostPort(made.Advertise)
		if err != nil {
			return api.Invalid("advertise", "is required").Allow("the host:port at which other nodes reach this node")
		}
	}
	c.Advertise = net.JoinHostPort(host, port)
	return nil
}
