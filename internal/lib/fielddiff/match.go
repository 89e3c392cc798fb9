package fielddiff

import "slices"

const nameField = "name"

// identifiers are the fields by which an edited item is recognized, strongest first. A renamed disk may keep its volume.
var identifiers = []string{nameField, "volume", "mac", "path"}

// matching pairs the items of two versions of a list.
type matching struct {
	was, is []any
	former  []int  // by new index: the old index, or -1
	taken   []bool // by old index
}

func newMatching(was, is []any) *matching {
	return &matching{was: was, is: is, former: slices.Repeat([]int{-1}, len(is)), taken: make([]bool, len(was))}
}

// match returns the old index of each item; -1: it is new.
func match(was, is []any) []int {
	m := newMatching(was, is)
	m.pairBy(func(item any) string { return string(encode(item)) })
	if reordered(m.former) && !isObject(is[0]) { // a plain value cannot have the field "position"
		m = newMatching(was, is)
	}
	for _, field := range identifiers {
		m.pairBy(func(item any) string { return textOf(item, field) })
	}
	m.pairUnnamed()
	return m.former
}

// pairBy pairs the remaining items that have the same key. Among equal items, it keeps the order if it can.
func (m *matching) pairBy(key func(item any) string) {
	free := map[string][]int{}
	for old, item := range m.was {
		if k := key(item); k != "" && !m.taken[old] {
			free[k] = append(free[k], old)
		}
	}
	previous := -1
	for i, item := range m.is {
		k := key(item)
		if m.former[i] >= 0 || len(free[k]) == 0 {
			continue
		}
		at := max(0, slices.IndexFunc(free[k], func(old int) bool { return old > previous }))
		previous = free[k][at]
		free[k] = slices.Delete(free[k], at, at+1)
		m.pair(i, previous)
	}
}

// pairUnnamed treats an item without a name as an edit of the one whose place it takes.
func (m *matching) pairUnnamed() {
	next := 0
	for i, item := range m.is {
		vacant := next < len(m.was) && !m.taken[next]
		if m.former[i] < 0 && vacant && (textOf(item, nameField) == "" || textOf(m.was[next], nameField) == "") {
			m.pair(i, next)
		}
		if m.former[i] >= 0 {
			next = m.former[i] + 1
		}
	}
}

func (m *matching) pair(i, old int) {
	m.former[i] = old
	m.taken[old] = true
}

func reordered(former []int) bool {
	return !slices.IsSorted(slices.DeleteFunc(slices.Clone(former), func(old int) bool { return old < 0 }))
}

func isObject(item any) bool {
	_, ok := item.(map[string]any)
	return ok
}

func textOf(item any, field string) string {
	fields, _ := item.(map[string]any)
	text, _ := fields[field].(string)
	return text
}
