package grpcd

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/debvisor/debvisor/api/authz"
	debvisorv1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
)

// method is what the services know of one method, as its descriptor says.
type method struct {
	name   string // "/debvisor.v1.NodeService/ListNodes"
	right  authz.Right
	change bool // it may change something
	plans  bool // it asks for the plan of its route, always
	verb   string
	path   string            // of the route, with names in braces
	inPath []string          // those names
	body   protoreflect.Name // field of the request that is sent as the body; empty: what is left of it
	answer protoreflect.Name // field of the response that takes the answer; empty: all of it

	stream bool
	gate   gate          // of a stream
	life   time.Duration // of a stream
	bytes  int64         // that a stream may send
}

// standard are the methods that grpc itself describes, and what they demand.
func (s *Server) standard() []*method {
	public := authz.Right{Verb: authz.Read, Kind: authz.KindHealth, Scope: authz.ScopePublic}
	self := authz.Right{Verb: authz.Read, Kind: authz.KindCluster, Scope: authz.ScopeSelf}
	return []*method{
		{name: "/grpc.health.v1.Health/Check", right: public, verb: http.MethodGet, path: "/health/ready"},
		{name: "/grpc.health.v1.Health/List", right: public, verb: http.MethodGet, path: "/health/ready"},
		{name: "/grpc.health.v1.Health/Watch", right: public, verb: http.MethodGet, path: "/health/ready",
			stream: true, gate: s.health, life: HealthLifeMax, bytes: bodyBytesMax},
		{name: "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", right: self, verb: http.MethodGet, path: admissionPath,
			stream: true, gate: s.streams, life: ReflectLifeMax, bytes: reflectBytesMax},
		{name: "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", right: self, verb: http.MethodGet, path: admissionPath,
			stream: true, gate: s.streams, life: ReflectLifeMax, bytes: reflectBytesMax},
	}
}

// declared collects what every registered method declares. One that declares
// nothing, or another right than its route demands, is an error.
func (s *Server) declared() (map[string]*method, error) {
	all := map[string]*method{}
	for _, m := range s.standard() {
		all[m.name] = m
	}
	var wrong []error
	for service, about := range s.grpc.GetServiceInfo() {
		for _, info := range about.Methods {
			name := "/" + service + "/" + info.Name
			m := all[name]
			if m == nil {
				var err error
				if m, err = s.describe(service, info.Name); err != nil {
					wrong = append(wrong, fmt.Errorf("method %s: %w", name, err))
					continue
				}
			}
			if err := s.checkRight(m); err != nil {
				wrong = append(wrong, fmt.Errorf("method %s: %w", name, err))
			}
			all[name] = m
		}
	}
	return all, errors.Join(wrong...)
}

// describe reads the option of a method.
func (s *Server) describe(service, name string) (*method, error) {
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service + "." + name))
	if err != nil {
		return nil, err
	}
	described, ok := d.(protoreflect.MethodDescriptor)
	if !ok {
		return nil, errors.New("is not a method")
	}
	option, _ := proto.GetExtension(d.Options(), debvisorv1.E_Method).(*debvisorv1.Method)
	verb, path, ok := strings.Cut(option.GetRoute(), " ")
	if !ok {
		return nil, errors.New("declares no permission and no route")
	}
	m := &method{name: "/" + service + "/" + name, verb: verb, path: path, inPath: braced(path), change: option.GetChange(), plans: option.GetPlans(),
		right: authz.Right{Verb: authz.Verb(option.GetVerb()), Kind: option.GetKind(), Scope: authz.Scope(option.GetScope())},
		body:  protoreflect.Name(option.GetBody()), answer: protoreflect.Name(option.GetAnswer()),
		stream: described.IsStreamingServer(), gate: s.streams, life: StreamLifeMax, bytes: bodyBytesMax}
	return m, m.checkFields(described)
}

// checkFields makes sure that the fields are there which the option names.
func (m *method) checkFields(d protoreflect.MethodDescriptor) error {
	in, out := d.Input().Fields(), d.Output().Fields()
	if d.IsStreamingClient() {
		return errors.New("uses client streaming, which is not supported")
	}
	for _, name := range m.inPath {
		if f := in.ByName(protoreflect.Name(name)); f == nil || f.Kind() != protoreflect.StringKind {
			return fmt.Errorf("its request has no string field %q for the path", name)
		}
	}
	if m.body != "" && in.ByName(m.body) == nil || m.answer != "" && out.ByName(m.answer) == nil {
		return errors.New("its body or answer does not name a field")
	}
	if plan := in.ByName("plan"); m.change != (plan != nil && plan.Kind() == protoreflect.BoolKind || m.plans) {
		return errors.New("mutating methods, and no others, must have a plan field")
	}
	if m.change && out.ByName("plan") == nil {
		return errors.New("its response has no plan field")
	}
	return nil
}

// checkRight compares the right with that of the route.
func (s *Server) checkRight(m *method) error {
	if err := m.right.Check(); err != nil {
		return err
	}
	demanded, ok := s.cfg.Right(m.verb, m.path)
	if !ok {
		return fmt.Errorf("route %s %s does not exist", m.verb, m.path)
	}
	if demanded != m.right {
		return fmt.Errorf("declares %v, but its route requires %v", m.right, demanded)
	}
	return nil
}

// braced are the names in braces of a path.
func braced(path string) []string {
	var names []string
	for part := range strings.SplitSeq(path, "/") {
		if inner, ok := strings.CutPrefix(part, "{"); ok {
			names = append(names, strings.TrimSuffix(inner, "}"))
		}
	}
	return names
}

// Methods are the full names of all methods, in order, with what they demand.
func (s *Server) Methods() []Declared {
	var all []Declared
	for _, m := range s.methods {
		all = append(all, Declared{Name: m.name, Right: m.right, Change: m.change, Route: m.verb + " " + m.path, Stream: m.stream})
	}
	slices.SortFunc(all, func(a, b Declared) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// Declared is a method as it is declared.
type Declared struct {
	Name   string // "/debvisor.v1.NodeService/ListNodes"
	Right  authz.Right
	Change bool
	Route  string // of the HTTP API, that answers it
	Stream bool
}
