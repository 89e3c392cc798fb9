package openapi

import "strings"

// UnknownKeys returns the keys of all tables that select nothing in the document.
func UnknownKeys(doc map[string]any) (unknown []string) {
	index := indexFields(doc)
	for key := range entries(commentTable + descriptionTable + enumTable) {
		if len(index[key]) == 0 && !strings.HasPrefix(key, "$") {
			unknown = append(unknown, key)
		}
	}
	return unknown
}
