package chat

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// Answer is a model's answer whose form has been checked. Its steps have not been planned.
type Answer struct {
	Summary string            `json:"summary"`
	Cites   []int             `json:"cites,omitzero"`
	Steps   []api.RunbookStep `json:"steps,omitzero"`
}

// ErrDiscarded means that the endpoint works, but its answer cannot be used.
var ErrDiscarded = errors.New("the model's answer was discarded")

// Discarded wraps ErrDiscarded. The reason may quote the model, so it loses its links.
func Discarded(reason error) error {
	return fmt.Errorf("%w: %s", ErrDiscarded, plain(reason.Error(), ""))
}

// Parse reads the body of a response. facts has the numbers that it may cite. No result contains the key.
func Parse(body []byte, key string, facts []int) (*Answer, error) {
	content, err := contentOf(body)
	if err != nil {
		return nil, err
	}
	var raw struct {
		Summary      string
		Facts, Cites []json.Number
		Steps        []map[string]any
	}
	decoder := json.NewDecoder(strings.NewReader(fromFirstObject(content)))
	decoder.UseNumber()
	if decoder.Decode(&raw) != nil {
		return nil, errors.New("it is not a complete JSON object with summary, facts and steps")
	}
	answer := &Answer{Summary: plain(raw.Summary, key)}
	if answer.Summary == "" {
		return nil, errors.New("it has no summary")
	}
	answer.Cites, err = parseCites(slices.Concat(raw.Facts, raw.Cites), facts)
	if err != nil {
		return nil, err
	}
	answer.Steps, err = parseSteps(raw.Steps, key)
	if err != nil {
		return nil, err
	}
	return answer, nil
}

func contentOf(body []byte) (string, error) {
	if len(body) > responseBytesMax {
		return "", fmt.Errorf("it is larger than %s", api.FormatSize(responseBytesMax))
	}
	var response struct {
		Choices []struct {
			FinishReason string `json:"finish_reason"`
			Message      struct {
				Content json.RawMessage
				Refusal string
			}
		}
	}
	if json.Unmarshal(body, &response) != nil || len(response.Choices) == 0 {
		return "", errors.New("the response is not a chat completion; check assistant.url")
	}
	choice := response.Choices[0]
	content := textOf(choice.Message.Content)
	switch {
	case choice.FinishReason == "length":
		return "", errors.New("it was truncated at the model's token limit")
	case choice.FinishReason == "content_filter" || choice.Message.Refusal != "":
		return "", errors.New("the model refused the request")
	case strings.TrimSpace(content) == "":
		return "", errors.New("it is empty")
	}
	return content, nil
}

// textOf reads a string, or a list of parts.
func textOf(content json.RawMessage) string {
	var text string
	if json.Unmarshal(content, &text) == nil {
		return text
	}
	var parts []struct{ Type, Text string }
	_ = json.Unmarshal(content, &parts) // any other value has no text
	var joined strings.Builder
	for _, part := range parts {
		if part.Type == "text" {
			joined.WriteString(part.Text)
		}
	}
	return joined.String()
}

// fromFirstObject skips reasoning, which may contain drafts of the answer, and then an introduction or a code fence.
func fromFirstObject(content string) string {
	if json.Valid([]byte(content)) {
		return content
	}
	if _, rest, found := strings.Cut(content, "</think>"); found {
		content = rest
	}
	start := strings.IndexByte(content, '{')
	if start < 0 || strings.Contains(content[:start], "<think>") {
		return ""
	}
	return content[start:]
}

func parseCites(numbers []json.Number, facts []int) (cites []int, _ error) {
	for _, number := range numbers {
		n, err := strconv.Atoi(number.String())
		if err != nil || !slices.Contains(facts, n) {
			return nil, errors.New("it cites a fact that it was not given")
		}
		if !slices.Contains(cites, n) {
			cites = append(cites, n)
		}
	}
	return cites, nil
}

func parseSteps(raw []map[string]any, key string) (steps []api.RunbookStep, _ error) {
	if len(raw) == 0 {
		return nil, nil
	}
	if len(raw) > api.RunbookStepsMax {
		return nil, fmt.Errorf("it has %d steps (allowed: at most %d)", len(raw), api.RunbookStepsMax)
	}
	for i, fields := range raw {
		step, err := parseStep(fields, key)
		if err != nil {
			return nil, fmt.Errorf("step %d: %w", i+1, err)
		}
		step.Name = "step-" + strconv.Itoa(i+1) // a model's own name could mislead the approver
		steps = append(steps, step)
	}
	return steps, api.CheckSuggestedSteps(steps)
}

// parseStep refuses unknown fields, because a step that names another object must not silently act on this one.
func parseStep(fields map[string]any, key string) (step api.RunbookStep, err error) {
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		value := fields[name]
		if value == nil || value == "" {
			continue
		}
		switch name {
		case "name", "reason", "description":
		case "verb":
			step.Verb = strings.ToLower(plain(fmt.Sprint(value), key))
		case "job":
			err = errors.New("only a runbook can run a job")
		case "set":
			step.Set, err = parseAttributes(value, key)
		case "increase":
			step.Increase, err = parseAttributes(value, key)
		case "up_to":
			step.UpTo, err = parseAttributes(value, key)
		default:
			err = fmt.Errorf("unknown field %.32q", plain(name, key))
		}
		if err != nil {
			return step, err
		}
	}
	return step, nil
}

func parseAttributes(value any, key string) (map[string]string, error) {
	fields, ok := value.(map[string]any)
	if !ok || len(fields) > api.StepAttributesMax {
		return nil, fmt.Errorf("set, increase and up_to take an object with at most %d attributes", api.StepAttributesMax)
	}
	attributes := map[string]string{}
	for name, amount := range fields {
		attributes[plain(name, key)] = plain(fmt.Sprint(amount), key)
	}
	return attributes, nil
}
