package mcpserver

import "testing"

func TestAPageShrinksUntilItFits(t *testing.T) {
	page, err := fitting(resultBytesMax, func(count int) (any, error) { return make([]int, count), nil })
	if err != nil || len(page.([]int)) != resultBytesMax/4 {
		t.Errorf("the page did not shrink to a quarter: %v", err)
	}
}
