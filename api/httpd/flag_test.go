package httpd_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
)

const (
	ofrep  = "/ofrep/v1/evaluate/flags"
	forAda = `{"context":{"targetingKey":"ada","appVersion":2},"unknown":1}`
)

func withFlags(t *testing.T, change ...func(*httpd.Config)) *server {
	t.Helper()
	s := newServer(t, change...)
	s.want(201, "PUT", "/v1/flags/half", `{"enabled":true,"rules":[{"users":["ada"],"variant":"off"},{"percent":50}]}`)
	s.want(201, "PUT", "/v1/flags/layout", `{"enabled":true,"variants":{"Old":{},"new":{"pageSize":20}},"default":"Old",
		"rules":[{"attributes":{"appVersion":"2"},"variant":"new"}]}`)
	return s
}

func TestOFREPAnswersInItsOwnFormat(t *testing.T) {
	t.Parallel()
	s := withFlags(t)
	s.want(201, "PUT", "/v1/flags/size", `{"variants":{"a":1},"default":"a"}`)
	for _, c := range []struct {
		status           int
		path, body, want string
	}{
		{200, "/half", forAda, `{"key":"half","value":false,"variant":"off","reason":"TARGETING_MATCH","metadata":{"rule":1}}`},
		{200, "/layout", forAda, `{"key":"layout","value":{"pageSize":20},"variant":"new",`},
		{200, "/layout", `{"context":null}`, `{"key":"layout","value":{},"variant":"Old","reason":"STATIC"}`},
		{200, "/size", "", `{"key":"size","reason":"DISABLED"}`},
		{200, "", `{}`, `{"flags":[{"key":"half","errorCode":"TARGETING_KEY_MISSING","errorDetails":"flag/default/half: `},
		{200, "?tenant=none", `{}`, `{"flags":[]}`},
		{400, "/half", `{"context":{}}`, `{"key":"half","errorCode":"TARGETING_KEY_MISSING",`},
		{400, "/half", `{"context":{"targetingKey":7}}`, `{"key":"half","errorCode":"INVALID_CONTEXT",`},
		{400, "/half", `{"context":`, `{"key":"half","errorCode":"PARSE_ERROR",`},
		{400, "", `{"context":[]}`, `{"errorCode":"INVALID_CONTEXT",`},
		{400, "?tenant=*", `{}`, `{"errorCode":"GENERAL",`},
		{404, "/none", forAda, `{"key":"none","errorCode":"FLAG_NOT_FOUND",`},
		{404, "/Not_A_Name", forAda, `{"key":"Not_A_Name","errorCode":"FLAG_NOT_FOUND",`},
	} {
		a := s.want(c.status, "POST", ofrep+c.path, c.body)
		if !strings.HasPrefix(string(a.body), c.want) || a.header.Get("Content-Type") != "application/json" {
			t.Errorf("%s %s: got %s, want %s", c.path, c.body, a.body, c.want)
		}
	}
	s.want(404, "POST", ofrep+"/none", forAda, "Accept", "application/problem+json").problem(t)
	s.want(413, "POST", ofrep, `{"context":{"a":"`+strings.Repeat("x", httpd.VerbBytesMax)+`"}}`)
	s.want(400, "PUT", "/v1/flags/other", `{"variants":{"a":1},"Default":"a"}`)
	metrics := string(s.want(200, "GET", "/metrics", "").body)
	for _, want := range []string{`flags{state="enabled"} 2`, `flags{state="disabled"} 1`, `flag_evaluations_total{reason="ERROR"} 2`} {
		if !strings.Contains(metrics, "debvisor_"+want+"\n") {
			t.Errorf("no metric %s", want)
		}
	}
}

func TestTheETagOfFlagsFollowsTheResults(t *testing.T) {
	t.Parallel()
	s := withFlags(t)
	tag := s.want(200, "POST", ofrep, forAda).header.Get("ETag")
	s.want(201, "PUT", "/v1/tenants/shop", `{}`)
	for _, given := range []string{tag, `"other", W/` + tag} {
		if a := s.want(304, "POST", ofrep, forAda, "If-None-Match", given); a.header.Get("ETag") != tag {
			t.Errorf("%s: got %v", given, a.header)
		}
	}
	s.want(200, "POST", ofrep, `{"context":{"targetingKey":"ada"}}`, "If-None-Match", tag)
	s.want(204, "DELETE", "/v1/flags/half", "", "If-Match", "*")
	s.want(200, "POST", ofrep, forAda, "If-None-Match", tag)
}

func TestFlagsAreEvaluatedOnlyForThoseWhoMayReadThem(t *testing.T) {
	t.Parallel()
	s := withFlags(t)
	s.want(201, "PUT", "/v1/tenants/shop", `{}`)
	s.want(201, "PUT", "/v1/flags/own?tenant=shop", `{}`)
	shop := s.as("shop", `"role":"viewer","tenants":["shop"]`)
	partly := s.asRole("partly", `{"rules":[{"verbs":["read","list"],"kinds":["flag"]},
		{"effect":"deny","verbs":["read"],"kinds":["flag"],"names":["half"]}]}`)
	for want, a := range map[string]answer{"own": shop(200, "POST", ofrep, forAda), "layout": partly(200, "POST", ofrep, forAda)} {
		var got api.FlagResults
		if a.into(t, &got); len(got.Flags) != 1 || got.Flags[0].Key != want {
			t.Errorf("got %s, want only %s", a.body, want)
		}
	}
	shop(200, "POST", ofrep+"/own", forAda)
	shop(403, "POST", ofrep+"?tenant=default", forAda)
	shop(404, "POST", ofrep+"/half?tenant=default", forAda)
	hidden, missing := partly(404, "POST", ofrep+"/half", forAda), partly(404, "POST", ofrep+"/none", forAda)
	sameBody := strings.ReplaceAll(string(hidden.body), "half", "none") == string(missing.body)
	if !sameBody || hidden.header.Get("Age") != missing.header.Get("Age") {
		t.Errorf("hidden: %v %s, missing: %v %s", hidden.header, hidden.body, missing.header, missing.body)
	}
}

func TestFlagsAreEvaluatedWithoutTheLeader(t *testing.T) {
	t.Parallel()
	var silence atomic.Int64
	s := withFlags(t, func(c *httpd.Config) { c.LeaderContact = func() time.Duration { return time.Duration(silence.Load()) } })
	silence.Store(int64(time.Hour))
	s.want(503, "GET", "/v1/flags?stale=true", "")
	before := s.asked.Load()
	for _, path := range []string{ofrep, ofrep + "/half"} {
		if age := s.want(200, "POST", path, forAda).header.Get("Age"); age != "3600" || s.asked.Load() != before {
			t.Errorf("%s: Age is %q, and the leader was asked %d times", path, age, s.asked.Load()-before)
		}
	}
}
