package diagnosis

import (
	"cmp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/debvisor/debvisor/api"
)

// Scores of facts. Only their order has a meaning.
const (
	scoreCause      = 110 // a failure that a symptom names as its cause
	scoreLikely     = 95  // a critical failure of a dependency, or a state that the symptom mentions
	scoreSymptom    = 85
	scoreDetail     = 70 // a further symptom
	scorePossible   = 55
	scoreAffected   = 40
	scoreLabel      = 25 // an edit of a label that nothing selects
	scoreBackground = 20
	scoreCosmetic   = 5

	scoreChange     = 45 // of the object itself, before the adjustments below
	bonusClue       = 35 // the symptom mentions the field or its value
	bonusShare      = 25 // a neighbor uses all of what is scarce
	bonusEnded      = 15 // it has ended a connection with another object
	bonusNamed      = 8  // the symptom mentions the object
	bonusJustBefore = 20 // half of it remains after halfLife
	penaltyDistance = 6  // for each step away from the object
	penaltyUnlikely = 25 // it came after the onset, was changed again, or was followed by a success
	penaltyRepeat   = 12 // for each better fact of the same type about the same kind
	halfLife        = 15 * time.Minute
)

type scored struct {
	api.DiagnosisFact
	score   int
	matters bool // it is an edit or a deletion that changed behavior, and is still in effect
}

// The last edit that matters is among the first facts while it is new, because most mistakes fail no check.
const (
	firstFacts = 3
	editIsNew  = time.Hour
)

func (q *inquiry) promoteLastEdit() {
	last := -1
	for i, f := range q.facts {
		if f.matters && q.evidence.Now.Sub(f.Time) < editIsNew && (last < 0 || f.Index > q.facts[last].Index) {
			last = i
		}
	}
	if last >= firstFacts {
		edit := q.facts[last]
		q.facts = slices.Insert(slices.Delete(q.facts, last, last+1), firstFacts-1, edit)
	}
}

// ranked returns the best facts. Similar ones give way, so that the first few offer different explanations.
func (q *inquiry) ranked() []api.DiagnosisFact {
	order := func(a, b scored) int { return cmp.Or(b.score-a.score, cmp.Compare(b.Index, a.Index)) }
	slices.SortStableFunc(q.facts, order)
	similar := map[[2]string]int{}
	for i, f := range q.facts {
		group := [2]string{f.Type, f.Sources[0].Kind}
		q.facts[i].score -= penaltyRepeat * similar[group]
		similar[group]++
	}
	slices.SortStableFunc(q.facts, order)
	q.promoteLastEdit()
	facts := []api.DiagnosisFact{}
	for i, f := range q.facts[:min(len(q.facts), factsMax)] {
		f.Number = i + 1
		f.Redacted = shorten(q.redact(&f.DiagnosisFact), textBytesMax)
		f.Text = shorten(f.Text, textBytesMax)
		facts = append(facts, f.DiagnosisFact)
	}
	return facts
}

// timing scores the time of a change.
func (q *inquiry) timing(at time.Time) int {
	before := q.anchor().Sub(at)
	if before < 0 && !q.onset.IsZero() || at.Before(q.lastGood) {
		return -penaltyUnlikely
	}
	return int(bonusJustBefore * halfLife / (halfLife + before.Abs()))
}

func (q *inquiry) anchor() time.Time { return cmp.Or(q.onset, q.evidence.Now) }

func (q *inquiry) recent(at time.Time) bool {
	return q.anchor().Sub(at) < window || !q.lastGood.IsZero() && at.After(q.lastGood)
}

// implied lists, for a word of a symptom, the words of the settings that can cause it.
func implied(word string) string {
	switch word {
	case "space", "filling":
		return "space size reserve overcommit warn full"
	case "vcpu", "processor", "load":
		return "cpu"
	case "exit", "executable":
		return "command env user arg version"
	case "timed", "deadline":
		return "timeout command bandwidth"
	case "label", "cover", "select", "matche":
		return "selector placement exclude"
	case "pinned", "affinity":
		return "placement"
	case "dial", "connection", "http", "lookup", "directory", "unreachable", "unavailable":
		return "url path address"
	case "401", "403", "denied", "unauthorized", "forbidden", "signature":
		return "credential secret version"
	case "overdue":
		return "disabled cron every window rpo require"
	case "maintenance", "unschedulable", "drained":
		return "cordoned"
	case "owner":
		return "role disabled"
	}
	return ""
}

// words splits a text into singular, lower-case words, without those that nearly every fact has.
func words(text string) (out []string) {
	separates := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '-' }
	for word := range strings.FieldsFuncSeq(strings.ToLower(text), separates) {
		word = strings.TrimSuffix(word, "s")
		const common = " the and for but not from with node default byte percent name gib mib per second true false "
		if len(word) > 2 && !strings.Contains(common, " "+word+" ") {
			out = append(out, word)
		}
	}
	return out
}

func (q *inquiry) learn(text string) {
	for _, word := range words(strings.ReplaceAll(text, q.main.String(), "")) {
		q.clues[word] = strings.ContainsFunc(word, unicode.IsLetter) // equal numbers are mostly chance
		for other := range strings.FieldsSeq(implied(word)) {
			q.clues[other] = true
		}
	}
}

func (q *inquiry) mentions(text string) bool {
	return slices.ContainsFunc(words(text), func(word string) bool { return q.clues[word] })
}

// scoreIf is high for a state that the symptoms mention.
func (q *inquiry) scoreIf(topic string, high, low int) int {
	if q.mentions(topic) {
		return high
	}
	return low
}
