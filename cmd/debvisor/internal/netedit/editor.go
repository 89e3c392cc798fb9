package netedit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"unicode"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"github.com/debvisor/debvisor/api"
)

const (
	labelWidth  = 18
	frameHeight = 8 // lines above and below the rows
	noteHeight  = 3

	listKeys = "Enter edit  b bridge  o bond  v VLAN  d delete  a review and apply  q quit"
	formKeys = "Up/Down field  Enter save  Esc cancel"
)

// Run edits the draft until the user quits, or asks to apply it. local is true for a host that is changed without a cluster.
func Run(ctx context.Context, in io.Reader, out io.Writer, draft *Draft, local bool) (apply bool, err error) {
	e := &editor{Draft: draft, local: local, width: 80, height: 24}
	_, err = tea.NewProgram(e, tea.WithContext(ctx), tea.WithInput(in), tea.WithOutput(out), tea.WithWindowSize(e.width, e.height)).Run()
	return e.apply, err
}

type editor struct {
	*Draft
	local         bool
	width, height int
	row           int
	note          string

	open   api.HostInterface // in the form
	isNew  bool
	fields []field // nil: the list is shown
	focus  int

	changed, warned, apply bool
}

// Init implements tea.Model.
func (e *editor) Init() tea.Cmd { return nil }

// Update implements tea.Model.
func (e *editor) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		if msg.Width == 0 || msg.Height == 0 { // a serial console
			return e, func() tea.Msg { return tea.WindowSizeMsg{Width: 80, Height: 24} }
		}
		e.width, e.height = msg.Width, msg.Height
	case tea.PasteMsg:
		if e.fields != nil {
			e.fields[e.focus].press("", msg.Content)
		}
	case tea.KeyPressMsg:
		if e.note = ""; e.fields != nil && msg.String() != "ctrl+c" {
			e.pressInForm(msg.String(), msg.Text)
		} else if e.pressInList(msg.String()) {
			return e, tea.Quit
		}
	}
	return e, nil
}

func (e *editor) pressInList(key string) (quit bool) {
	selected, warned := append(e.names(), "")[e.row], e.warned
	switch e.warned = false; key {
	case "up", "k":
		e.row--
	case "down", "j":
		e.row++
	case "enter", "e":
		if selected != "" {
			e.openForm(e.settings(selected), false)
		}
	case "b":
		e.openForm(api.HostInterface{Name: e.freeName("br"), Type: api.InterfaceBridge, Ports: []string{selected}}, true)
	case "o":
		e.openForm(api.HostInterface{Name: e.freeName("bond"), Type: api.InterfaceBond, Ports: []string{selected}}, true)
	case "v":
		e.openForm(api.HostInterface{Type: api.InterfaceVLAN, Parent: selected}, true)
	case "d", "delete":
		e.report(e.remove(selected))
	case "a":
		e.apply = len(e.Interfaces) > 0 || e.report("", errors.New("no interface is managed; edit or add one first"))
		return e.apply
	case "q", "esc", "ctrl+c":
		e.warned, e.note = true, "Press q again to discard your changes."
		return warned || !e.changed || key == "ctrl+c"
	}
	e.row = max(0, min(e.row, len(e.names())-1))
	return false
}

// report shows the result of an edit, and returns whether it succeeded.
func (e *editor) report(note string, err error) bool {
	if e.note, e.changed = note, e.changed || err == nil; err != nil {
		e.note = "Error: " + err.Error()
	}
	return err == nil
}

func (e *editor) freeName(prefix string) string {
	for n := 0; ; n++ {
		if name := fmt.Sprint(prefix, n); !slices.Contains(e.names(), name) {
			return name
		}
	}
}

func (e *editor) openForm(i api.HostInterface, isNew bool) {
	e.open, e.isNew, e.focus = i, isNew, 0
	e.fields = fieldsOf(&e.open, isNew, e.local)
}

func (e *editor) pressInForm(key, typed string) {
	switch key {
	case "up", "shift+tab":
		e.focus = (e.focus + len(e.fields) - 1) % len(e.fields)
	case "down", "tab":
		e.focus = (e.focus + 1) % len(e.fields)
	case "esc":
		e.fields = nil
	case "enter":
		if e.report(e.save()) {
			e.fields, e.row = nil, slices.Index(e.names(), e.open.Name)
		}
	default:
		e.fields[e.focus].press(key, typed)
	}
}

func (e *editor) save() (note string, err error) {
	for at, f := range e.fields {
		if err := f.store(string(f.text)); err != nil {
			e.focus = at
			return "", fmt.Errorf("%s: %w", f.label, err)
		}
	}
	if e.open.Name == "" && e.open.Type == api.InterfaceVLAN {
		e.open.Name = fmt.Sprintf("%s.%d", e.open.Parent, e.open.VLAN)
	}
	if e.isNew && slices.Contains(e.names(), e.open.Name) {
		return "", fmt.Errorf("%s already exists", e.open.Name)
	}
	return e.put(e.open)
}

func reverse(text string) string { return "\x1b[7m" + text + "\x1b[0m" }

func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text)
}

func (e *editor) listView() (head string, rows []string) {
	var out strings.Builder
	table := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0)
	for _, row := range append([][]string{Titles()}, e.Rows()...) {
		for _, cell := range row {
			_, _ = io.WriteString(table, printable(cell)+"\t") // to memory
		}
		_, _ = io.WriteString(table, "\n")
	}
	_ = table.Flush()
	for line := range strings.Lines(out.String()) {
		if line = strings.TrimRight(line, " \n"); len(rows) == e.row+1 {
			rows = append(rows, reverse("> "+line))
		} else {
			rows = append(rows, "  "+line)
		}
	}
	return rows[0], rows[1:]
}

func (e *editor) formView() (head string, rows []string) {
	for at, f := range e.fields {
		mark := map[bool]string{false: "  ", true: "> "}[at == e.focus]
		rows = append(rows, fmt.Sprintf("%-*s%s", labelWidth, mark+f.label, f.view(e.width-labelWidth-1, at == e.focus)))
	}
	if e.isNew {
		return "  New " + e.open.Type + " interface", rows
	}
	return "  Edit " + printable(e.open.Name), rows
}

// View implements tea.Model.
func (e *editor) View() tea.View {
	view, at, note, keys := e.listView, e.row, cmp.Or(e.note, "Nothing changes until you apply."), listKeys
	if e.fields != nil {
		view, at, note, keys = e.formView, e.focus, cmp.Or(e.note, e.fields[e.focus].hint), formKeys
	}
	head, rows := view()
	room := max(1, e.height-frameHeight)
	fit := func(lines []string, n int) []string { return append(lines, make([]string, n)...)[:n] }
	title := fmt.Sprintf("Network of %s (%s)", e.Host, cmp.Or(e.Status.Backend, "no backend detected"))
	lines := slices.Concat([]string{printable(title), "", head}, fit(rows[max(0, at+1-room):], room), []string{""},
		fit(strings.Split(ansi.Wrap(printable(note), e.width, ""), "\n"), noteHeight), []string{keys})
	for i := range lines {
		lines[i] = ansi.Truncate(lines[i], e.width, "...")
	}
	v := tea.NewView(strings.Join(lines, "\n"))
	v.AltScreen = true
	return v
}
