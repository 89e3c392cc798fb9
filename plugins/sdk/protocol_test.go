package sdk

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"testing"

	"github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// serveForTest returns a function that calls a method of the plugin as the agent does.
func serveForTest(t *testing.T, p Plugin) func(method, request string) (Reply, error) {
	conn, running := plugin.TestGRPCConn(t, func(g *grpc.Server) { _ = (&server{impl: p}).GRPCServer(nil, g) })
	t.Cleanup(running.Stop)
	t.Cleanup(func() { _ = conn.Close() })
	return func(method, request string) (reply Reply, err error) {
		var response wrapperspb.BytesValue
		err = conn.Invoke(t.Context(), "/"+Service+"/"+method, wrapperspb.Bytes([]byte(request)), &response)
		if err == nil {
			err = json.Unmarshal(response.Value, &reply)
		}
		return reply, err
	}
}

func TestAnErrorWithoutTextIsStillAFailure(t *testing.T) {
	silent := errors.New("")
	call := serveForTest(t, Plugin{
		Configure: func(context.Context, Config) error { return silent },
		Check:     func(context.Context) error { return silent },
		Actions:   map[string]Action{"note": func(context.Context, Job) (string, error) { return "", silent }},
		Notify:    func(context.Context, Message) error { return silent },
		Collect:   func(context.Context) ([]Sample, error) { return nil, silent },
	})
	for _, method := range []string{MethodConfigure, MethodCheck, MethodRun, MethodNotify, MethodCollect} {
		if reply, err := call(method, `{"verb": "note"}`); err != nil || reply.Error == "" {
			t.Errorf("%s: got %+v, %v; want a reply with an error", method, reply, err)
		}
	}
}

func TestAPluginRefusesWorkThatItDoesNotOffer(t *testing.T) {
	call := serveForTest(t, Plugin{})
	work := []string{MethodRun, MethodNotify, MethodCollect}
	for _, method := range append([]string{MethodConfigure, MethodCheck, MethodDrain}, work...) {
		if reply, err := call(method, "{}"); err != nil || (reply.Error != "") != slices.Contains(work, method) {
			t.Errorf("%s: got %+v, %v", method, reply, err)
		}
		if _, err := call(method, "{"); err == nil {
			t.Errorf("%s accepted invalid JSON", method)
		}
	}
}
