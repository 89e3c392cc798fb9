//go:build e2e

package cluster_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// addonAnswer returns the headers and the body that the first node answers with. A path with "Service" is a gRPC call.
func addonAnswer(t *testing.T, c *harness.Cluster, path string) string {
	t.Helper()
	ca, caErr := os.ReadFile(c.CAFile())
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+c.Nodes[0].Address+path, nil)
	if err := errors.Join(caErr, err); err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Authorization", "Bearer "+c.Key())
	if strings.Contains(path, "Service") {
		request.Method, request.Body = http.MethodPost, io.NopCloser(strings.NewReader("\x00\x00\x00\x00\x00"))
		request.Header.Set("Content-Type", "application/grpc")
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: x509.NewCertPool()}, ForceAttemptHTTP2: true}
	transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(ca)
	defer transport.CloseIdleConnections()
	response, err := transport.RoundTrip(request)
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(response.Body)
	if err := errors.Join(err, response.Body.Close()); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(response.Header, string(body))
}

func TestTheInstallersFilesChoosePoolsAndDisableAddons(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		privateSystem(t)
		hostShell(t, `echo zfs >/etc/debvisor-profile
printf '%s=no\r\n' ADDON_RPC_SERVICE WEB_PANEL VNC_CONSOLE MONITORING_STACK >/etc/debvisor-addons.conf
printf '#!/bin/sh\necho tank; echo tank/vms\n' >/usr/local/bin/zfs; chmod +x /usr/local/bin/zfs`)
		c := harness.Single(t)
		has := func(got, want string) {
			t.Helper()
			if !strings.Contains(got, want) {
				t.Errorf("want %q in %.2000s", want, got)
			}
		}
		has(c.Must("pool", "show", "zfs").Stdout, "tank/vms")
		has(c.Must("vm", "create", "db", "--disk", "1GiB", "--plan", "-o", "json").Stdout, `"pool": "zfs"`)
		c.Must("vm", "create", "web")
		enabled := map[string]string{"/": "text/html", "/manual/": "debvisor manual", "/metrics": "# HELP",
			"/debvisor.v1.NodeService/ListNodes": "node1"}
		for path := range enabled {
			has(addonAnswer(t, c, path), "is disabled on this node")
		}
		screenshot := []string{"vm", "screenshot", "web", "--file", "/run/web.png"}
		has(c.Run(screenshot...).String(), "VNC console is disabled")
		has(c.Run("vm", "console", "web", "--vnc").String(), "VNC console is disabled")
		const query = "/v1/prometheus/api/v1/query?query=node_load"
		harness.Pause(15 * time.Second) // longer than a reading takes to be recorded
		has(addonAnswer(t, c, query), `"result":[]`)

		c.Nodes[0].Configure("rpc_service = true\nweb_panel = true\nvnc_console = true\nmonitoring_stack = true\n")
		for path, want := range enabled {
			has(addonAnswer(t, c, path), want)
		}
		harness.Until(t, time.Minute, "history is recorded", func() (bool, string) {
			got := addonAnswer(t, c, query)
			return strings.Contains(got, `"value"`), got
		})
		c.Must(screenshot...)
	})
}
