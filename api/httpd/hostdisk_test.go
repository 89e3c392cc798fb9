package httpd_test

import (
	"context"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/internal/service/hardware"
)

type agreeableDisks struct{}

func (agreeableDisks) AskDisks(_ context.Context, node string, _ hardware.DiskQuery) (*api.NodeDisks, error) {
	return &api.NodeDisks{Node: node}, nil
}

func TestTasksOnDisksNeedRootOnTheHostAndRunOneAtATime(t *testing.T) {
	t.Parallel()
	s := newServer(t, func(c *httpd.Config) { c.Backends = append(c.Backends, agreeableDisks{}) })
	const (
		path  = "/v1/nodes/node1/disks/"
		setup = `{"pool":"vms","serials":["A"]}`
		node  = `{"verbs":["read","update"],"kinds":["node"]}`
		pool  = `{"verbs":["read","create"],"kinds":["pool"]}`
		root  = `{"verbs":["execute"],"kinds":["host_command"]}`
	)
	operator := s.asRole("no-root", `{"rules":[`+node+","+pool+`]}`)
	operator(200, "GET", "/v1/nodes/node1/disks", "")
	operator(403, "POST", path+"setup-pool", setup)
	operator(403, "POST", path+"wipe", `{"serial":"A"}`)
	s.asRole("no-pools", `{"rules":[`+node+","+root+`]}`)(403, "POST", path+"setup-pool", setup)
	user := s.asRole("all", `{"rules":[`+node+","+pool+","+root+`]}`)
	user(400, "POST", path+"wipe", `{}`)
	user(200, "POST", path+"setup-pool", setup)
	user(409, "POST", path+"wipe", `{"serial":"A"}`)
}
