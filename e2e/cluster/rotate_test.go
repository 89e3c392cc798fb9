//go:build e2e

package cluster_test

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	debvisorv1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const (
	rotatePace   = 20 * time.Millisecond // between two requests of a user, which may make 50 changes a second
	rotateCalls  = 100                   // of each user after a rotation: longer than it takes to end what a revoked certificate had opened
	rotateEvents = 5                     // of each stream
	panelHost    = "panel.example"
)

// TestCertificatesRotateWithoutDroppingARequest: programs and browsers read, write and
// follow what changes at a node that does not lead. Meanwhile it gets other certificates,
// the former ones are revoked, the operator replaces that for browsers, and a program the
// one with which it came in. No request fails, no stream ends, and nobody has to connect
// again; who does sees the new ones.
func TestCertificatesRotateWithoutDroppingARequest(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	n, dir := c.Others(c.Leader())[0], t.TempDir()
	ca, err := os.ReadFile(c.CAFile())
	if err != nil {
		t.Fatal(err)
	}
	r := &rotated{t: t, node: n, key: c.Key(), own: filepath.Join(dir, "program.pem"), roots: x509.NewCertPool()}
	r.roots.AppendCertsFromPEM(ca)
	first, second := certificateOf(t, 1, panelHost), certificateOf(t, 2, panelHost)
	r.roots.AppendCertsFromPEM(first)
	r.roots.AppendCertsFromPEM(second)
	file := filepath.Join(dir, "panel.pem")
	replace := func(pair []byte) {
		t.Helper()
		if err := errors.Join(os.WriteFile(file+".new", pair, 0o600), os.Rename(file+".new", file)); err != nil {
			t.Fatal(err)
		}
	}
	replace(first)
	n.Configure(fmt.Sprintf("tls_cert = %q\ntls_key = %q\n", file, file))

	c.Must("user", "create", "program", "--role", "admin")
	c.Must("certificate", "create", "program", "--out", r.own)

	r.start()
	r.goOn()
	renew := harness.Run(t, []string{"DEBVISOR_ADDR=" + n.Address, "DEBVISOR_CACERT=" + c.CAFile(), "XDG_CONFIG_HOME=" + dir}, "certificate", "renew", r.own)
	if renew.Status != 0 {
		t.Fatal(renew)
	}
	replace(second) // which takes up to ten seconds to be seen
	for range 2 {
		former := r.seen("")
		c.Must("node", "renew", n.Name, "--revoke")
		if now := r.seen(""); now == former {
			t.Errorf("who connects still sees certificate %s", former)
		}
		r.goOn()
	}
	harness.Until(t, time.Minute, "who connects sees the operator's new certificate", func() (bool, string) {
		serial := r.seen(panelHost)
		return serial == "2", "it is number " + serial
	})
	r.goOn()
	r.stop()
}

// certificateOf makes one for a host, with its key in the same file.
func certificateOf(t *testing.T, serial int64, host string) []byte {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(serial), DNSNames: []string{host}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw})...)
}

// rotated is a node whose certificates change while it is used.
type rotated struct {
	t     *testing.T
	node  *harness.Node
	key   string
	own   string // the file with the certificate of a user who shows no key
	roots *x509.CertPool
	users []*user
	over  context.CancelFunc
	wait  sync.WaitGroup
}

// user does one thing at the node until the test is over.
type user struct {
	what   string
	own    bool  // it shows a certificate, no key
	enough int64 // of it between two rotations
	done   atomic.Int64
	dials  atomic.Int64 // more than one: a connection was lost
	run    func(ctx context.Context, u *user) error
}

// seen is the serial number of the certificate that somebody sees who connects now
// and asks for a host; empty: for the address.
func (r *rotated) seen(host string) string {
	r.t.Helper()
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: harness.CommandTimeout}, "tcp", r.node.Address, &tls.Config{RootCAs: r.roots, ServerName: host, MinVersion: tls.VersionTLS13})
	if err != nil {
		r.t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	return conn.ConnectionState().PeerCertificates[0].SerialNumber.String()
}

// start has everybody begin.
func (r *rotated) start() {
	address, browser := "https://"+r.node.Address, "https://"+panelHost
	r.users = []*user{
		{what: "requests over HTTP/2", enough: rotateCalls, run: r.requests(address, "program", true)},
		{what: "requests over HTTP/1.1 with the operator's certificate", enough: rotateCalls, run: r.requests(browser, "browser", false)},
		{what: "requests with a certificate instead of a key", own: true, enough: rotateCalls, run: r.requests(address, "holder", true)},
		{what: "events over HTTP/2", enough: rotateEvents, run: r.events(address, true)},
		{what: "events over HTTP/1.1 with the operator's certificate", enough: rotateEvents, run: r.events(browser, false)},
		{what: "calls over gRPC", enough: rotateCalls, run: r.calls},
		{what: "a stream over gRPC", enough: rotateEvents, run: r.beats},
	}
	ctx, cancel := context.WithCancel(context.Background())
	r.over = cancel
	for _, u := range r.users {
		r.wait.Go(func() {
			if err := u.run(ctx, u); ctx.Err() == nil {
				r.t.Errorf("%s: number %d: %v", u.what, u.done.Load()+1, err)
			}
		})
	}
	r.t.Cleanup(func() { cancel(); r.wait.Wait() })
}

// goOn waits until everybody has done some more.
func (r *rotated) goOn() {
	r.t.Helper()
	before := map[*user]int64{}
	for _, u := range r.users {
		before[u] = u.done.Load()
	}
	for _, u := range r.users {
		harness.Until(r.t, time.Minute, u.what+" go on", func() (bool, string) {
			if r.t.Failed() {
				r.t.FailNow()
			}
			more := u.done.Load() - before[u]
			return more >= u.enough, fmt.Sprintf("%d more were done", more)
		})
	}
}

// stop ends everybody, each of whom still has the connection with which it began.
func (r *rotated) stop() {
	r.over()
	r.wait.Wait()
	for _, u := range r.users {
		r.t.Logf("%s: %d", u.what, u.done.Load())
		if n := u.dials.Load(); n != 1 {
			r.t.Errorf("%s took %d connections: those before the last were lost", u.what, n)
		}
	}
}

func (r *rotated) dial(ctx context.Context, u *user) (net.Conn, error) {
	u.dials.Add(1)
	return (&net.Dialer{}).DialContext(ctx, "tcp", r.node.Address)
}

// client has one connection, of HTTP/2 or HTTP/1.1.
func (r *rotated) client(u *user, two bool) *http.Client {
	var protocols http.Protocols
	protocols.SetHTTP2(two)
	protocols.SetHTTP1(!two)
	config := &tls.Config{RootCAs: r.roots, MinVersion: tls.VersionTLS13}
	if u.own {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			pair, err := tls.LoadX509KeyPair(r.own, r.own)
			return &pair, err
		}
	}
	transport := &http.Transport{Protocols: &protocols, TLSClientConfig: config,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return r.dial(ctx, u) }}
	return &http.Client{Transport: transport}
}

// send sends a request and returns the answer, which is good.
func (r *rotated) send(ctx context.Context, u *user, c *http.Client, method, url, body string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	if !u.own {
		req.Header.Set("Authorization", "Bearer "+r.key)
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := c.Do(req)
	if err == nil && resp.StatusCode/100 != 2 {
		err = errors.Join(fmt.Errorf("%s %s: %s", method, url, resp.Status), resp.Body.Close())
	}
	return resp, err
}

// requests makes tenants of a name and a number, and reads each.
func (r *rotated) requests(base, name string, two bool) func(context.Context, *user) error {
	return func(ctx context.Context, u *user) error {
		c := r.client(u, two)
		defer c.CloseIdleConnections()
		return u.pace(ctx, func(n int) error {
			method, url, body := http.MethodPost, base+"/v1/tenants", fmt.Sprintf(`{"name":"%s-%d"}`, name, n)
			if n%2 == 1 {
				method, url, body = http.MethodGet, fmt.Sprintf("%s/%s-%d", url, name, n-1), ""
			}
			resp, err := r.send(ctx, u, c, method, url, body)
			if err != nil {
				return err
			}
			_, err = io.Copy(io.Discard, resp.Body)
			return errors.Join(err, resp.Body.Close())
		})
	}
}

// pace does something over and over until it fails or ctx ends.
func (u *user) pace(ctx context.Context, do func(n int) error) error {
	pace := time.NewTicker(rotatePace)
	defer pace.Stop()
	for n := 0; ; n++ {
		if err := do(n); err != nil {
			return err
		}
		u.done.Add(1)
		select {
		case <-pace.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// events follows what becomes of tenants.
func (r *rotated) events(base string, two bool) func(context.Context, *user) error {
	return func(ctx context.Context, u *user) error {
		c := r.client(u, two)
		defer c.CloseIdleConnections()
		resp, err := r.send(ctx, u, c, http.MethodGet, base+"/v1/events?kind=tenant", "")
		if err != nil {
			return err
		}
		defer func() { _ = resp.Body.Close() }()
		lines := bufio.NewScanner(resp.Body)
		for lines.Scan() {
			if lines.Text() == "event: change" {
				u.done.Add(1)
			}
		}
		return errors.Join(errors.New("the stream ended"), lines.Err())
	}
}

// nodes is a client of one gRPC connection.
func (r *rotated) nodes(ctx context.Context, u *user) (context.Context, debvisorv1.NodeServiceClient, func(), error) {
	conn, err := grpc.NewClient("passthrough:///"+r.node.Address, grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: r.roots, MinVersion: tls.VersionTLS13})),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return r.dial(ctx, u) }))
	if err != nil {
		return nil, nil, nil, err
	}
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+r.key), debvisorv1.NewNodeServiceClient(conn), func() { _ = conn.Close() }, nil
}

// calls reads the nodes, and now and then changes one, of which beats hears.
func (r *rotated) calls(ctx context.Context, u *user) error {
	ctx, nodes, leave, err := r.nodes(ctx, u)
	if err != nil {
		return err
	}
	defer leave()
	return u.pace(ctx, func(n int) error {
		if n%10 != 0 {
			_, err := nodes.ListNodes(ctx, &debvisorv1.ListNodesRequest{})
			return err
		}
		_, err := nodes.ScheduleNode(ctx, &debvisorv1.ScheduleNodeRequest{Name: r.node.Name, Labels: map[string]string{"round": fmt.Sprint(n)}})
		return err
	})
}

// beats follows the node.
func (r *rotated) beats(ctx context.Context, u *user) error {
	ctx, nodes, leave, err := r.nodes(ctx, u)
	if err != nil {
		return err
	}
	defer leave()
	stream, err := nodes.Heartbeat(ctx, &debvisorv1.HeartbeatRequest{Name: r.node.Name})
	for err == nil {
		if _, err = stream.Recv(); err == nil {
			u.done.Add(1)
		}
	}
	return err
}
