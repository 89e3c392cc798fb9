package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

const knotSettings = `server:
  rundir: DIR
  listen: 127.0.0.1@PORT
database:
  storage: DIR
zone:
  - domain: ` + dnsDomain + `
    file: DIR/zone
`

// The empty suffix keeps PowerDNS from querying the internet for security notices.
const powerDNSSettings = `launch=bind
bind-config=DIR/named.conf
local-address=127.0.0.1:PORT
socket-dir=DIR
security-poll-suffix=
`

// nameServer is a process that serves the benchmark's zone.
type nameServer struct {
	address string
	pid     int
	stop    func()
}

func (b *bench) compareNameServers(ctx context.Context, ours nameServer) error {
	if err := writeZoneFiles(b.dir); err != nil {
		return err
	}
	powerDNS, err := b.startNameServer(ctx, "pdns.conf", powerDNSSettings, "/usr/sbin/pdns_server", "--config-dir="+b.dir)
	if err != nil {
		return err
	}
	defer powerDNS.stop()
	knot, err := b.startNameServer(ctx, "knot.conf", knotSettings, "/usr/sbin/knotd", "--config="+filepath.Join(b.dir, "knot.conf"))
	if err != nil {
		return err
	}
	defer knot.stop()
	for _, load := range []struct{ name, limit string }{{"at full load", "10000000"}, {"at 10,000 queries/s", "10000"}} {
		var costs [3][]float64
		for range b.turns {
			for i, s := range []nameServer{ours, powerDNS, knot} {
				cost, err := b.queryCost(ctx, s, load.limit)
				if err != nil {
					return err
				}
				costs[i] = append(costs[i], cost)
			}
		}
		ratio := median(costs[0]) / median(costs[1])
		b.add("CPU for each query "+load.name+", ratio to PowerDNS", fmt.Sprintf("%.2f (%.1f µs; PowerDNS %.1f, Knot %.1f)",
			ratio, median(costs[0]), median(costs[1]), median(costs[2])), "1.5", ratio <= 1.5)
	}
	return nil
}

func writeZoneFiles(dir string) error {
	zone := []byte("$TTL 300\n@ SOA localhost. hostmaster 1 3600 600 1209600 60\n@ NS localhost.\n")
	var queries []byte
	for n := range dnsNames {
		record := dnsRecord(n)
		zone = fmt.Appendf(zone, "%s A %s\n", record.Host, record.Values[0])
		queries = fmt.Appendf(queries, "%s.%s A\n", record.Host, dnsDomain)
	}
	named := fmt.Appendf(nil, "zone %q { type master; file %q; };\n", dnsDomain, filepath.Join(dir, "zone"))
	for name, content := range map[string][]byte{"zone": zone, "queries": queries, "named.conf": named} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) startNameServer(ctx context.Context, file, settings, program, argument string) (nameServer, error) {
	placeholder, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nameServer{}, err
	}
	address := placeholder.Addr().String()
	_ = placeholder.Close()
	_, port, _ := net.SplitHostPort(address)
	settings = strings.NewReplacer("DIR", b.dir, "PORT", port).Replace(settings)
	if err := os.WriteFile(filepath.Join(b.dir, file), []byte(settings), 0o600); err != nil {
		return nameServer{}, err
	}
	var log strings.Builder
	cmd := exec.Command(program, argument)
	cmd.Stderr = &log
	if err := cmd.Start(); err != nil {
		return nameServer{}, err
	}
	stop := func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	if err := awaitName(ctx, dnsNames-1, false, address); err != nil {
		stop()
		return nameServer{}, fmt.Errorf("%s: %w\n%s", program, err, &log)
	}
	return nameServer{address: address, pid: cmd.Process.Pid, stop: stop}, nil
}

// queryCost returns the microseconds of CPU that the whole process uses for one answer. A first pass fills its caches.
func (b *bench) queryCost(ctx context.Context, s nameServer, queriesPerSecond string) (float64, error) {
	if _, err := b.dnsperf(ctx, s, "-n", "1"); err != nil {
		return 0, err
	}
	before, err := usageOf(s.pid)
	if err != nil {
		return 0, err
	}
	answered, err := b.dnsperf(ctx, s, "-l", fmt.Sprint(b.window.Seconds()), "-Q", queriesPerSecond)
	if err != nil {
		return 0, err
	}
	after, err := usageOf(s.pid)
	return float64((after.processor - before.processor).Microseconds()) / answered, err
}

func (b *bench) dnsperf(ctx context.Context, s nameServer, args ...string) (answered float64, err error) {
	host, port, _ := net.SplitHostPort(s.address)
	args = append(args, "-s", host, "-p", port, "-d", filepath.Join(b.dir, "queries"))
	out, err := exec.CommandContext(ctx, "dnsperf", args...).CombinedOutput()
	if err != nil {
		return 0, fmt.Errorf("dnsperf: %w\n%s", err, out)
	}
	_, count, _ := strings.Cut(string(out), "NOERROR")
	if _, err := fmt.Sscan(count, &answered); err != nil {
		return 0, fmt.Errorf("dnsperf got no answers from %s:\n%s", s.address, out)
	}
	return answered, nil
}
