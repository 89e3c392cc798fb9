// Package fakeboard has management boards for tests: one that answers as DMTF's schemas
// of Redfish say, and OpenIPMI's simulator. Each switches whatever a test gives it.
package fakeboard

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

// What boards of tests take.
const (
	User     = "operator"
	Password = "canary-board-7"
	UUID     = "4c4c4544-0042-3510-8052-b4c04f4e3232"
)

const chassisPath = "/redfish/v1/Chassis/1"

// Machine is what a board switches.
type Machine struct {
	mu       sync.Mutex // guards the rest
	power    string
	lag      time.Duration // from the request to be off until it is
	asked    int           // how often it was switched
	switched func(action string)
}

// NewMachine is one that is on. switched hears of what is asked for, once it has happened; nil: nobody does.
func NewMachine(switched func(action string)) *Machine {
	return &Machine{power: api.PowerOn, switched: switched}
}

// Power is what the machine is.
func (m *Machine) Power() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.power
}

// Set makes it on or off, as somebody who stands before it.
func (m *Machine) Set(power string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.power = power
}

// Slow makes the machine take that long to go off.
func (m *Machine) Slow(lag time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lag = lag
}

// Asked is how often the board was told to switch it.
func (m *Machine) Asked() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.asked
}

func (m *Machine) do(action string) {
	m.mu.Lock()
	m.asked++
	lag, switched := m.lag, m.switched
	m.mu.Unlock()
	settle := func() {
		if action != api.BoardReset {
			m.Set(action)
		}
		if switched != nil {
			switched(action)
		}
	}
	if action == api.BoardOff && lag > 0 {
		time.AfterFunc(lag, settle)
		return
	}
	settle()
}

// Redfish is a board that speaks Redfish over TLS, with a certificate that nobody has
// signed, as boards have.
type Redfish struct {
	*httptest.Server
	Machine *Machine

	mu      sync.Mutex // guards the rest
	uuid    string
	strange http.HandlerFunc

	system   string // its ID
	delay    time.Duration
	requests []string

	environmentWatts, powerWatts any // nil: JSON null
}

// StartRedfish runs a board at a free port of the loopback network until the test ends.
func StartRedfish(t testing.TB, m *Machine) *Redfish { return StartRedfishAt(t, "127.0.0.1", m) }

// StartRedfishAt runs it at a free port of an address.
func StartRedfishAt(t testing.TB, ip string, m *Machine) *Redfish {
	t.Helper()
	listener, err := net.Listen("tcp", net.JoinHostPort(ip, "0"))
	if err != nil {
		t.Fatal(err)
	}
	b := &Redfish{Machine: m, uuid: UUID, system: "1"}
	b.Server = &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(b.serve), ReadHeaderTimeout: time.Minute}}
	b.StartTLS()
	t.Cleanup(b.Close)
	return b
}

// At is where it listens.
func (b *Redfish) At() netip.AddrPort {
	return netip.MustParseAddrPort(strings.TrimPrefix(b.URL, "https://"))
}

// InMemory returns a client that reaches the board without a network, for tests in virtual time.
func (b *Redfish) InMemory() *http.Client { return &http.Client{Transport: inMemory{b}} }

type inMemory struct{ b *Redfish }

// RoundTrip implements http.RoundTripper.
func (m inMemory) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	m.b.serve(w, r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

// Fingerprint is the SHA-256 of its certificate.
func (b *Redfish) Fingerprint() string {
	return fmt.Sprintf("%x", sha256.Sum256(b.Certificate().Raw))
}

// Pretend makes it tell another UUID of its machine.
func (b *Redfish) Pretend(uuid string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.uuid = uuid
}

// Draw sets the power that the chassis reports in EnvironmentMetrics and in the deprecated Power. Nil is no reading.
func (b *Redfish) Draw(environment, power any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.environmentWatts, b.powerWatts = environment, power
}

// Answer has everything answered by that; nil: as a board should.
func (b *Redfish) Answer(strange http.HandlerFunc) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.strange = strange
}

// Delay makes each request take that long before it has any effect.
func (b *Redfish) Delay(delay time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.delay = delay
}

// Rename gives the system another ID, and so another path.
func (b *Redfish) Rename(id string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.system = id
}

// Requests returns the methods of the requests since the last call, separated by spaces.
func (b *Redfish) Requests() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	methods := strings.Join(b.requests, " ")
	b.requests = nil
	return methods
}

// admit records and delays a request. It reports whether the client is still waiting.
func (b *Redfish) admit(r *http.Request) bool {
	b.mu.Lock()
	b.requests = append(b.requests, r.Method)
	delay := b.delay
	b.mu.Unlock()
	select {
	case <-time.After(delay):
		return true
	case <-r.Context().Done():
		return false
	}
}

func (b *Redfish) serve(w http.ResponseWriter, r *http.Request) {
	if !b.admit(r) {
		return
	}
	b.mu.Lock()
	id := b.system
	strange, uuid, environment, power := b.strange, b.uuid, b.environmentWatts, b.powerWatts
	b.mu.Unlock()
	if strange != nil {
		strange(w, r)
		return
	}
	user, password, _ := r.BasicAuth()
	if r.URL.Path != "/redfish/v1/" && (user != User || password != Password) {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	system := "/redfish/v1/Systems/" + id
	switch r.Method + " " + r.URL.Path {
	case "GET /redfish/v1/":
		answer(w, map[string]any{"@odata.type": "#ServiceRoot.v1_15_0.ServiceRoot", "Id": "RootService", "RedfishVersion": "1.15.0", "Systems": at("/redfish/v1/Systems")})
	case "GET /redfish/v1/Systems":
		answer(w, map[string]any{"@odata.type": "#ComputerSystemCollection.ComputerSystemCollection", "Members@odata.count": 1,
			"Members": []any{at(system)}})
	case "GET " + system:
		answer(w, map[string]any{"@odata.type": "#ComputerSystem.v1_20_0.ComputerSystem", "@odata.id": system, "Id": id, "UUID": uuid,
			"PowerState": map[string]string{api.PowerOn: "On", api.PowerOff: "Off"}[b.Machine.Power()],
			"Links":      map[string]any{"Chassis": []any{at(chassisPath)}},
			"Actions": map[string]any{"#ComputerSystem.Reset": map[string]any{"target": system + "/Actions/ComputerSystem.Reset",
				"ResetType@Redfish.AllowableValues": []string{"On", "ForceOff", "GracefulShutdown", "ForceRestart"}}}})
	case "GET " + chassisPath:
		answer(w, map[string]any{"Id": "1", "EnvironmentMetrics": at(chassisPath + "/EnvironmentMetrics"), "Power": at(chassisPath + "/Power")})
	case "GET " + chassisPath + "/EnvironmentMetrics":
		answer(w, map[string]any{"Id": "EnvironmentMetrics", "PowerWatts": map[string]any{"Reading": environment}})
	case "GET " + chassisPath + "/Power":
		answer(w, map[string]any{"Id": "Power", "PowerControl": []any{map[string]any{"MemberId": "0", "PowerConsumedWatts": power}}})
	case "POST " + system + "/Actions/ComputerSystem.Reset":
		b.reset(w, r)
	default:
		w.WriteHeader(http.StatusNotFound)
	}
}

func (b *Redfish) reset(w http.ResponseWriter, r *http.Request) {
	var in struct{ ResetType string }
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	action, ok := map[string]string{"On": api.BoardOn, "ForceOff": api.BoardOff, "ForceRestart": api.BoardReset}[in.ResetType]
	if !ok {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	w.WriteHeader(http.StatusNoContent)
	b.Machine.do(action)
}

func at(path string) map[string]string { return map[string]string{"@odata.id": path} }

func answer(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("OData-Version", "4.0")
	_ = json.NewEncoder(w).Encode(v)
}
