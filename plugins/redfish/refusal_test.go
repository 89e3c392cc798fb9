package redfish_test

import (
	"encoding/base64"
	"net/http"
	"strings"
	"testing"
	"unicode"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/fakeboard"
)

func refused(t *testing.T, status int, body string) *api.Error {
	t.Helper()
	b := fakeboard.StartRedfish(t, fakeboard.NewMachine(nil))
	b.Answer(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = w.Write([]byte(body))
	})
	_, err := way(t, b.At(), b.Fingerprint(), fakeboard.Password).Power(t.Context())
	if err == nil {
		t.Fatalf("%d %s is no error", status, body)
	}
	return api.AsError(err)
}

func TestErrorsQuoteTheBMC(t *testing.T) {
	t.Parallel()
	const expired = `"@Message.ExtendedInfo":[{"MessageId":"Base.1.8.PasswordChangeRequired","Message":"Expired.","Resolution":"Renew."}]`
	for _, c := range []struct {
		status int
		body   string
		code   api.Code
		want   string
	}{
		{403, `{"error":{"message":"General.",` + expired + `}}`, api.CodeForbidden, `"Expired. Renew. (Base.1.8.PasswordChangeRequired)"`},
		{403, `{` + expired + `}`, api.CodeForbidden, "PasswordChangeRequired"},
		{403, `{"error":{"code":"Oem.NoLicense","Message":"Buy one."}}`, api.CodeForbidden, `"Buy one. (Oem.NoLicense)"`},
		{403, `{"error":{"message":"Busy.","@Message.ExtendedInfo":{"Message":1}}}`, api.CodeForbidden, "Busy."},
		{403, `<html>`, api.CodeForbidden, "403"},
		{401, `{"error":{"message":"Locked."}}`, api.CodeForbidden, "Locked."},
		{503, `{"error":{"message":"Busy.","@Message.ExtendedInfo":[{"MessageId":"iLO.Starting"}]}}`, api.CodeUnavailable, "iLO.Starting"},
	} {
		err := refused(t, c.status, c.body)
		blamesPassword := strings.Contains(err.Error(), "username or password")
		if err.Code != c.code || !strings.Contains(err.Error(), c.want) || blamesPassword != (c.status == http.StatusUnauthorized) {
			t.Errorf("%d %s: got %s: %v", c.status, c.body, err.Code, err)
		}
	}
}

func TestTheTextOfABMCIsBoundedPrintableAndWithoutThePassword(t *testing.T) {
	t.Parallel()
	header := base64.StdEncoding.EncodeToString([]byte(fakeboard.User + ":" + fakeboard.Password))
	for _, message := range []string{
		`\u001b[2J\r\n\u202eok`, strings.Repeat("long ", 1<<16), "wrong: " + fakeboard.Password, "Basic " + header,
		`\u0063anary-\nboard-7`, strings.ToUpper(fakeboard.Password), strings.Repeat("x", 390) + fakeboard.Password,
	} {
		text := refused(t, http.StatusBadRequest, `{"error":{"message":"`+message+`"}}`).Error()
		hidden := strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) })
		if hidden || len(text) > api.TextLengthMax/2 || strings.Contains(strings.ToLower(text), "canary") || strings.Contains(text, header) {
			t.Errorf("got %q", text)
		}
	}
}
