package health_test

import (
	"regexp"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

var placeholder = regexp.MustCompile(`^[A-Z]+$`)

// remedy is the advice that a test expects and follows, one piece after the other.
type remedy []step

// step follows the advice of one condition. It must account for all of it.
type step struct {
	says    string         // words of the manual step
	person  func(w *world) // does that
	command string         // with values for its placeholders, and * for generated names
	agents  func(w *world) // do the work that the command has asked for
	enough  bool           // the manual step makes the command unnecessary
	cause   bool           // the advice refers to another object
	subject *promise       // nil: the condition under test
}

// byHand expects a manual step with these words.
func byHand(says string, person func(*world)) remedy { return remedy{{says: says, person: person}} }

// agreeing expects a manual step that changes nothing in the world, such as a decision.
func agreeing(says string) remedy { return byHand(says, func(*world) {}) }

// run expects a command without a manual step.
func run(command string) remedy { return remedy{{command: command}} }

// atCause expects advice that refers to another object, and follows the advice for that.
func atCause(r remedy) remedy { return r.edit(func(s *step) { s.cause = true }) }

func (r remedy) run(command string) remedy { return r.edit(func(s *step) { s.command = command }) }

func (r remedy) then(agents func(*world)) remedy { return r.edit(func(s *step) { s.agents = agents }) }

// instead is for advice that offers its manual step as the alternative to its command.
func (r remedy) instead() remedy { return r.edit(func(s *step) { s.enough = true }) }

// on follows the advice for another object.
func (r remedy) on(kind, name, code string) remedy {
	return r.edit(func(s *step) { s.subject = &promise{kind: kind, name: name, code: code} })
}

func (r remedy) next(more remedy) remedy { return slices.Concat(r, more) }

func (r remedy) edit(change func(last *step)) remedy {
	r = slices.Clone(r)
	change(&r[len(r)-1])
	return r
}

// follow lets twenty minutes pass after each step.
func (r remedy) follow(w *world, p promise) {
	w.Helper()
	if len(r) == 0 {
		w.Fatal("the fault has no remedy")
	}
	for _, s := range r {
		s.follow(w, s.condition(w, p))
		w.settle()
	}
}

func (s step) condition(w *world, p promise) api.Condition {
	if s.subject != nil {
		p = *s.subject
	}
	all := get[[]api.Condition](w, "/v1/conditions")
	c := p.worstOf(all)
	for range all { // bounds a cycle of causes
		if !s.cause || c.CausedBy == "" || !strings.Contains(c.Advice.Manual, c.CausedBy) {
			break
		}
		at := slices.IndexFunc(all, func(other api.Condition) bool { return other.Kind+"/"+other.Key() == c.CausedBy })
		if at < 0 {
			w.Fatalf("the cause of %+v has no problem", c)
		}
		c = all[at]
	}
	return c
}

func (s step) follow(w *world, c api.Condition) {
	advice := c.Advice
	fitsManual := strings.Contains(advice.Manual, s.says) && (s.says == "") == (advice.Manual == "")
	args, fitsCommand := fillIn(advice.Command, s.command)
	if advice == (api.Advice{}) || !fitsManual || !fitsCommand && !s.enough {
		w.Fatalf("%s: the advice is %q and %q, want %q and %q", c.Reason, advice.Manual, advice.Command, s.says, s.command)
	}
	if s.person != nil {
		s.person(w)
	}
	if s.command != "" && c.Next != advice.Command {
		before := w.view().Index() + w.hostRepairs
		w.cli(strings.Fields(c.Next)[1:]...)
		if advice.Manual == "" || w.view().Index()+w.hostRepairs != before {
			w.Errorf("%s must only plan a repair that a person decides on", c.Next)
		}
	}
	if s.command != "" {
		w.obey(advice, args)
	}
	if s.agents != nil {
		s.agents(w)
	}
}

// fillIn returns the arguments of the advised command, and whether it is the expected one.
func fillIn(advised, expected string) (args []string, fits bool) {
	args = strings.Fields(strings.TrimPrefix(advised, "debvisor "))
	want := strings.Fields(expected)
	if len(args) != len(want) {
		return nil, false
	}
	for i, word := range args {
		if placeholder.MatchString(word) {
			args[i] = want[i]
		} else if want[i] != word && want[i] != "*" {
			return nil, false
		}
	}
	return args, true
}

// obey runs an advised command, or presses its button. Either must change something.
func (w *world) obey(advice api.Advice, args []string) {
	changes := func() uint64 { return w.view().Index() + w.hostRepairs }
	before := changes()
	w.sawButton = w.sawButton || advice.Action != nil
	if w.usesButtons && advice.Action != nil {
		w.press(advice.Action)
	} else {
		w.cli(args...)
	}
	if changes() == before {
		w.Fatalf("%s has changed nothing", advice.Command)
	}
}

// press sends the requests of the panel: the plan, and then the change.
func (w *world) press(action *api.AdviceAction) {
	query := ""
	if action.Tenant != "" {
		query = "tenant=" + action.Tenant
	}
	before := w.view().Index()
	w.call("root", action.Method, action.Path+"?plan=true&"+query, action.Body)
	if w.view().Index() != before {
		w.Errorf("the plan of %s has changed the state", action.Path)
	}
	w.call("root", action.Method, action.Path+"?"+query, action.Body)
}
