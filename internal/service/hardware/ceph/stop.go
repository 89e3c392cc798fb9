package ceph

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service"
)

// The types of daemons, as Ceph's commands name them.
const (
	typeOSD = "osd"
	typeMon = "mon"
)

// daemon is a monitor or an OSD.
type daemon struct {
	kind, id string
	local    bool
	up       bool // a monitor: in the quorum
	out      bool // an OSD that holds no data any more
}

// Verdict asks whether the daemons of this host may stop. The first pool whose Ceph cluster has daemons here decides.
// alone says that debvisor has no other node, whose guests could need them.
func (h Host) Verdict(ctx context.Context, pools []*api.Pool, alone bool) service.CephVerdict {
	var failure error
	for _, pool := range pools {
		all, err := h.daemons(ctx, pool)
		if err != nil {
			failure = cmp.Or(failure, err)
			continue
		}
		if slices.ContainsFunc(all, func(d daemon) bool { return d.local }) {
			return h.judge(ctx, pool, pools, all, alone)
		}
	}
	if failure == nil || !h.hasDaemonData() { // a broken Ceph on other machines must not block this host
		return service.CephVerdict{}
	}
	text := "the host has Ceph daemons, and Ceph cannot be asked about them: " + describe(failure)
	return service.CephVerdict{Obstacle: text, Problems: map[string]string{"ceph": text}}
}

// hasDaemonData looks in the directories of Debian's packages, and in those of cephadm.
func (h Host) hasDaemonData() bool {
	return slices.ContainsFunc([]string{"mon/*", "osd/*", "*/mon.*", "*/osd.*"}, func(pattern string) bool {
		found, _ := fs.Glob(h.Root, "var/lib/ceph/"+pattern) // the patterns are valid
		return len(found) > 0
	})
}

// daemons recognizes those of this host by their addresses, which Ceph also keeps while they are down. Host names may repeat.
func (h Host) daemons(ctx context.Context, pool *api.Pool) (all []daemon, err error) {
	own, err := h.Addresses()
	if err != nil {
		return nil, fmt.Errorf("list the host's addresses: %w", err)
	}
	var osdMap struct {
		OSDs []struct {
			OSD, Up, In int
			Address     string `json:"public_addr"`
		}
	}
	if err := h.read(ctx, pool, &osdMap, "osd", "dump"); err != nil {
		return nil, err
	}
	var monMap struct {
		Quorum []int
		Mons   []struct {
			Rank    int
			Name    string
			Address string `json:"public_addr"`
		}
	}
	if err := h.read(ctx, pool, &monMap, "mon", "dump"); err != nil {
		return nil, err
	}
	if len(monMap.Mons) == 0 {
		return nil, errors.New("ceph mon dump lists no monitor")
	}
	for _, o := range osdMap.OSDs {
		all = append(all, daemon{kind: typeOSD, id: strconv.Itoa(o.OSD), local: among(own, o.Address), up: o.Up == 1, out: o.In == 0})
	}
	for _, m := range monMap.Mons {
		all = append(all, daemon{kind: typeMon, id: m.Name, local: among(own, m.Address), up: slices.Contains(monMap.Quorum, m.Rank)})
	}
	return all, nil
}

// among reports whether an address such as 10.0.0.1:6800/123 is one of the host's.
func among(own []net.Addr, address string) bool {
	address, _, _ = strings.Cut(address, "/")
	host, _, _ := net.SplitHostPort(address) // an OSD that never ran has none
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(net.ParseIP(host))
	})
}

func (h Host) judge(ctx context.Context, pool *api.Pool, pools []*api.Pool, all []daemon, alone bool) service.CephVerdict {
	verdict := service.CephVerdict{HasDaemons: true, Problems: map[string]string{}}
	running := map[string][]string{}
	var down []string
	for _, d := range all {
		name := d.kind + "." + d.id
		if !d.up && !d.out {
			down = append(down, name)
		}
		switch {
		case d.local && d.up:
			running[d.kind] = append(running[d.kind], d.id)
		case d.local:
			verdict.Problems["ceph "+name] = "Ceph's " + name + " is down"
		}
	}
	if alone && !slices.ContainsFunc(all, func(d daemon) bool { return !d.local && (d.up || !d.out) }) {
		return verdict // everything stops together, and Ceph would never agree to that
	}
	// This is read first, so that a recovery which ends meanwhile does not make a refusal look permanent.
	complete := len(down) == 0 && h.clean(ctx, pool)
	for _, kind := range []string{typeOSD, typeMon} {
		if len(running[kind]) == 0 {
			continue
		}
		command := append([]string{kind, "ok-to-stop"}, running[kind]...)
		_, err := h.Run(ctx, pool, command...)
		if err == nil {
			continue
		}
		verdict.Obstacle = explain(err, command, pool, pools)
		verdict.Permanent = complete && api.CodeOf(err) == api.CodeConflict
		if len(down) > 0 && api.CodeOf(err) == api.CodeConflict {
			verdict.Obstacle += "; down: " + service.FirstOf(down)
		}
		break
	}
	return verdict
}

// clean reports whether all placement groups are known to have all of their copies.
func (h Host) clean(ctx context.Context, pool *api.Pool) bool {
	var status struct {
		PGMap struct {
			States []struct {
				Name string `json:"state_name"`
			} `json:"pgs_by_state"`
		}
	}
	if h.read(ctx, pool, &status, "status") != nil {
		return false
	}
	for _, state := range status.PGMap.States {
		if !strings.HasPrefix(state.Name, "active+clean") {
			return false
		}
	}
	return len(status.PGMap.States) > 0
}

func explain(err error, command []string, pool *api.Pool, pools []*api.Pool) string {
	if api.CodeOf(err) != api.CodeForbidden {
		return "ceph " + strings.Join(command, " ") + ": " + describe(err)
	}
	return fmt.Sprintf("client.%s may not run ceph %s ok-to-stop; run this, and add any other capabilities that the user has: %s",
		pool.RBD.User, command[0], capsCommand(pool.RBD.User, pools))
}

// capsCommand covers every pool of the user, because Ceph replaces all capabilities at once.
func capsCommand(user string, pools []*api.Pool) string {
	var profiles []string
	for _, pool := range pools {
		profile := "profile rbd pool=" + pool.RBD.CephPool
		if pool.RBD.Namespace != "" {
			profile += " namespace=" + pool.RBD.Namespace
		}
		if pool.RBD.User == user && !slices.Contains(profiles, profile) {
			profiles = append(profiles, profile)
		}
	}
	return fmt.Sprintf(`ceph auth caps client.%s mon 'profile rbd' osd '%s' mgr '%[2]s, allow command "osd ok-to-stop"'`,
		user, strings.Join(profiles, ", "))
}
