package vmsource

import (
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

const (
	listRowBytes = 255
	listRowsMax  = 32
	choicesMax   = 40
)

const detachedDisk = "is not attached to the VM; to keep its data, run debvisor volume import NAME --file FILE"

// noteList reports names in as few findings as hold them.
func (s *Source) noteList(outcome, item, prefix string, names []string) {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	for rows := 0; len(names) > 0; rows++ {
		if rows == listRowsMax {
			s.Note(outcome, item, "%s%d more", prefix, len(names))
			return
		}
		row := prefix + names[0]
		for names = names[1:]; len(names) > 0 && len(row)+len(", ")+len(names[0]) <= listRowBytes; names = names[1:] {
			row += ", " + names[0]
		}
		s.Note(outcome, item, "%s", row)
	}
}

// noteUnused reports settings or files by their names. Values are never shown, because some are passwords.
func (s *Source) noteUnused(item string, names []string) {
	s.noteList(Dropped, item, "not used: ", names)
}

func (s *Source) noteUnusedFiles() {
	s.noteUnused("files", slices.DeleteFunc(slices.Clone(s.folder.names), func(name string) bool { return s.folder.opened[name] != nil }))
}

// choices lists names for an error.
func choices(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	var shown []string
	for _, name := range names[:min(len(names), choicesMax)] {
		shown = append(shown, api.CleanText(name, 120))
	}
	if len(names) > choicesMax {
		shown = append(shown, fmt.Sprintf("and %d more", len(names)-choicesMax))
	}
	return strings.Join(shown, ", ")
}
