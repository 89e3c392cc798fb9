// Package advised tries the commands that the product advises. The harnesses of other tests give it the conditions, errors,
// plan notes and incidents that they see. See "Advice" in docs/testing.md.
package advised

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service/copies"
)

// Command is one advised command.
type Command struct {
	Words  []string // without the program's name
	Source string   // the whole advice, for the report
	// Later marks a command that is meant for another state: it follows another step, or runs in another place.
	Later bool
	// Mention marks a command inside a sentence, which may give only its name.
	Mention bool
	// AfterManual marks the repair of a condition that also has a manual step, which may be a decision or a precondition.
	AfterManual bool
}

// String is the line for a shell.
func (c Command) String() string { return "debvisor " + cmdline.Quote(c.Words...) }

var (
	program = regexp.MustCompile("(?:^|[\\s\"`(])debvisor ")
	word    = regexp.MustCompile(`^ ((?:[^\s'"]*=)?'[^']*'|[^\s"` + "`" + `;()]+)`)
	// marked precedes a command, and not a sentence about the program.
	marked = regexp.MustCompile("(?i)(^|: |[\"`(]|\\b(run|see|or|with) )$")
	// sequel is how a text says that its next command is for another time or place.
	sequel     = regexp.MustCompile(`(?i)\b(then|after|afterwards?|once|when|there|in region|on (that|each|the) (node|host))\b`)
	proseWords = strings.Fields("after again and as at before for from if in instead is on once or so the then there to when with")
)

// InText finds the commands in a text. Each ends at punctuation, or where the sentence continues.
func InText(text string) (found []Command) {
	for _, at := range program.FindAllStringIndex(text, -1) {
		before := text[:at[1]-len("debvisor ")]
		words := leadingWords(text[at[1]-1:])
		if len(words) == 0 || !marked.MatchString(before) {
			continue
		}
		found = append(found, Command{Words: words, Source: text, Later: sequel.MatchString(before),
			Mention: before != "" && !strings.HasSuffix(before, ": ")})
	}
	return found
}

func leadingWords(text string) (words []string) {
	for match := word.FindStringSubmatch(text); match != nil; match = word.FindStringSubmatch(text) {
		bare := strings.TrimRight(match[1], ".,:")
		if bare == "" || slices.Contains(proseWords, bare) {
			break
		}
		words = append(words, strings.ReplaceAll(bare, "'", ""))
		if bare != match[1] {
			break
		}
		text = text[len(match[0]):]
	}
	return words
}

func ofParts(parts *api.AdviceParts, source string) Command {
	c := Command{Words: parts.Words, Source: source}
	if parts.Tenant != "" {
		c.Words = slices.Concat(c.Words, []string{"--tenant", parts.Tenant})
	}
	return c
}

// withParts adds a command that is known as data, unless the text quotes it.
func withParts(text string, parts *api.AdviceParts) []Command {
	found := InText(text)
	if parts == nil {
		return found
	}
	c := ofParts(parts, text)
	if slices.ContainsFunc(found, func(other Command) bool { return slices.Equal(other.Words, c.Words) }) {
		return found
	}
	return append(found, c)
}

// OfError returns the commands in the next steps of an error.
func OfError(e *api.Error) []Command {
	found := withParts(e.Next, e.Command)
	for _, detail := range e.Details {
		found = append(found, OfError(detail)...)
	}
	return found
}

// OfNotes returns the commands of plan notes. They are meant for the state after the change.
func OfNotes(notes []api.Note) (found []Command) {
	for _, note := range notes {
		own := withParts(note.Text, note.Command)
		if note.Code == "failing_now" { // it quotes a condition of the state before
			own = Unplanned(own)
		}
		found = append(found, own...)
	}
	return found
}

// OfConditions returns the commands of the conditions that fail.
func OfConditions(conditions []api.Condition) (found []Command) {
	for _, c := range conditions {
		if c.State != api.ConditionFailing {
			continue
		}
		own := slices.Concat(InText(c.Reason), InText(c.Advice.Manual))
		if c.Advice.Parts == nil {
			own = append(own, InText(c.Next)...)
		} else {
			repair := ofParts(c.Advice.Parts, "")
			repair.AfterManual = c.Advice.Manual != ""
			own = append(own, repair)
		}
		for _, command := range own {
			command.Source = c.Code + ": " + c.Reason + ". " + c.Advice.Manual
			found = append(found, command)
		}
	}
	return found
}

// OfIncidents returns the commands that do the next step of each incident, and those that its texts quote.
func OfIncidents(incidents []copies.Incident) (found []Command) {
	for _, incident := range incidents {
		raw, _ := json.Marshal(incident) // plain structs
		add := func(c cmdline.Command) { found = append(found, ofParts(c.Parts(), "incident "+string(raw))) }
		found = append(found, InText(string(raw))...)
		switch {
		case incident.Step == "confirm" && incident.Cause.Kind == api.KindNode:
			add(cmdline.New("node confirm-off %s", incident.Cause.Name))
		case incident.Step == "recover":
			for _, vm := range incident.VMs {
				if vm.Outcome == "recoverable" && !vm.MayRun {
					add(cmdline.New("vm recover %s", vm.VM).In(vm.Tenant))
				}
			}
		}
	}
	return found
}

// Unplanned marks commands whose state does not exist, such as those in the notes of a change that was only planned.
func Unplanned(commands []Command) []Command {
	commands = slices.Clone(commands)
	for i := range commands {
		commands[i].Later = true
	}
	return commands
}
