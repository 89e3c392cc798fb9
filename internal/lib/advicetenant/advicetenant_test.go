package advicetenant

import "testing"

func TestTheAdviceOfAnErrorStaysInItsTenant(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"run: debvisor vm start idle":                  "run: debvisor vm start idle --tenant shop",
		"run: debvisor vm stop a; then repeat":         "run: debvisor vm stop a --tenant shop; then repeat",
		"run: debvisor vm start idle --tenant other":   "",
		"run: debvisor node confirm-off node2":         "",
		"run: debvisor vm start idle after the repair": "",
	} {
		if want == "" {
			want = text
		}
		if got := Add(text, "shop"); got != want || Add(text, "") != text {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
