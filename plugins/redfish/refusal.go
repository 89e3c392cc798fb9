package redfish

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// refusal is the error for an HTTP status. Only 401 is about the credentials: an expired password or a missing license is a 403.
func refusal(status int, quote string) error {
	switch status {
	case http.StatusUnauthorized:
		return api.Errorf(api.CodeForbidden, "the BMC rejected the username or password%s", quote).Do("check the BMC's user and secret")
	case http.StatusForbidden:
		return api.Errorf(api.CodeForbidden, "the BMC denied the request (HTTP 403)%s", quote).
			Do("check that the user has the Operator role and no pending password change, and that the BMC has a license for Redfish")
	}
	return api.Errorf(api.CodeUnavailable, "the BMC returned HTTP %d%s", status, quote).Do("check the BMC's log")
}

// reasonOf reads an error response. It prefers the extended information, since the main message often only refers to that.
func reasonOf(body []byte) string {
	type message struct{ Message, MessageID, Resolution string }
	var in struct {
		Error struct {
			Code, Message string
			Info          []message `json:"@Message.ExtendedInfo"`
		}
		Info []message `json:"@Message.ExtendedInfo"` // where OpenBMC puts PasswordChangeRequired
	}
	_ = json.Unmarshal(body, &in) // the valid fields of a malformed answer still help
	messages := append(in.Error.Info, in.Info...)
	if len(messages) == 0 {
		messages = []message{{MessageID: in.Error.Code}}
	}
	var words []string
	for i, m := range messages {
		if i == 0 {
			m.Message = cmp.Or(m.Message, in.Error.Message)
		}
		words = append(words, m.Message, m.Resolution)
		if m.MessageID != "" {
			words = append(words, "("+m.MessageID+")")
		}
	}
	return strings.Join(words, " ")
}
