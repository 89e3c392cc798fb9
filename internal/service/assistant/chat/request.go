package chat

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/debvisor/debvisor/api"
)

const (
	responseBytesMax = 256 << 10 // includes the reasoning that some models return
	detailBytesMax   = 200       // of an endpoint's error message
	completionsPath  = "/chat/completions"
)

// Endpoint returns the URL of requests. base may already end in /chat/completions.
func Endpoint(base string) string {
	return strings.TrimSuffix(strings.TrimRight(base, "/"), completionsPath) + completionsPath
}

// Ask sends one request, and follows no redirect. key may be empty; neither the answer nor an error contains it.
func Ask(ctx context.Context, transport http.RoundTripper, settings api.Assistant, key string, prompt Prompt) (*Answer, error) {
	timeout := cmp.Or(settings.Timeout, api.AssistantTimeoutDefault)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	key = strings.TrimSpace(strings.TrimPrefix(key, "\ufeff")) // as an editor saves it
	status, body, err := post(ctx, transport, Endpoint(settings.URL), key, prompt.Body(settings.Model))
	switch {
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		return nil, fmt.Errorf("the model did not answer within %s; a slow model needs a higher assistant.timeout", api.TimeSpan(timeout))
	case err != nil:
		return nil, fmt.Errorf("cannot reach the model: %s", mask(err.Error(), key))
	case status != http.StatusOK:
		return nil, statusError(status, body, key)
	}
	answer, err := Parse(body, key, prompt.Facts)
	if err != nil {
		return nil, Discarded(err)
	}
	return answer, nil
}

func post(ctx context.Context, transport http.RoundTripper, endpoint, key string, body []byte) (status int, answer []byte, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Accept", "application/json")
	if key != "" {
		request.Header.Set("Authorization", "Bearer "+key)
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return 0, nil, err
	}
	defer func() { _ = response.Body.Close() }()
	answer, err = io.ReadAll(io.LimitReader(response.Body, responseBytesMax+1))
	return response.StatusCode, answer, err
}

func statusError(status int, body []byte, key string) error {
	text := strings.TrimSpace(fmt.Sprintf("the model's endpoint returned %d %s", status, http.StatusText(status)))
	switch {
	case status == http.StatusUnauthorized || status == http.StatusForbidden: // such a message may quote a part of the key
		return errors.New(text + "; check the API key in assistant.secret")
	case status/100 == 3:
		return errors.New(text + "; redirects are not followed, so set assistant.url to the final URL")
	}
	var problem struct{ Error any }
	_ = json.Unmarshal(body, &problem) // any other body is not shown
	if fields, ok := problem.Error.(map[string]any); ok {
		problem.Error = fields["message"]
	}
	if message, ok := problem.Error.(string); ok {
		text += ": " + api.CleanText(plain(message, key), detailBytesMax)
	}
	if status == http.StatusNotFound {
		text += "; check assistant.model and assistant.url, which usually ends in /v1"
	}
	return errors.New(text)
}
