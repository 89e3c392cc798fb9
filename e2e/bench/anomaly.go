package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// anomalies scores the series of the Numenta Anomaly Benchmark (github.com/numenta/NAB) that its label file names.
func anomalies(ctx context.Context, b *bench) error {
	if b.nab == "" {
		fmt.Println(`  skipped: requires the benchmark's data, e.g. make bench BENCH="-only anomaly -nab DIR"`)
		return nil
	}
	raw, err := os.ReadFile(filepath.Join(b.nab, "labels", "combined_windows.json"))
	if err != nil {
		return err
	}
	var labels map[string][][2]string
	if err := json.Unmarshal(raw, &labels); err != nil {
		return fmt.Errorf("read labels: %w", err)
	}
	for _, flag := range []string{"", "--learning=72h", "--detector=zscore", "--detector=iqr", "--detector=ewma"} {
		var total nabScore
		for name, windows := range labels {
			if err := total.replay(ctx, b.binary, filepath.Join(b.nab, "data", name), flag, windows); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
		score := 100 * total.gain / float64(total.labelled+total.counted)
		if flag != "" {
			b.add("score with "+flag, fmt.Sprintf("%.1f, %d false alerts", score, total.falseAlerts), "", true)
			continue
		}
		b.add(fmt.Sprintf("score on %d series", len(labels)), fmt.Sprintf("%.1f", score), "68", score >= 68)
		b.add("labelled anomalies found", fmt.Sprintf("%d of %d", total.found, total.counted), "", true)
		b.add("false alerts", fmt.Sprint(total.falseAlerts), "", true)
	}
	return nil
}

// nabScore adds up the standard profile. gain is the distance from a detector that reports nothing.
type nabScore struct {
	gain                                  float64
	labelled, counted, found, falseAlerts int
}

func (s *nabScore) replay(ctx context.Context, binary, file, flag string, windows [][2]string) error {
	raw, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	lines := strings.Split(strings.TrimSpace(string(raw)), "\n")[1:]
	rowOf := func(at string) int {
		at, _, _ = strings.Cut(at, ".")
		return slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, at) })
	}
	out, err := exec.CommandContext(ctx, binary, append([]string{"anomaly", "replay", file, "-o=json"}, strings.Fields(flag)...)...).Output()
	if err != nil {
		return err
	}
	var alerts []struct{ Time time.Time }
	if err := json.Unmarshal(out, &alerts); err != nil {
		return err
	}
	var spans [][2]int
	for _, w := range windows {
		spans = append(spans, [2]int{rowOf(w[0]), rowOf(w[1])})
	}
	var rows []int
	for _, a := range alerts {
		rows = append(rows, rowOf(a.Time.Format(time.DateTime)))
	}
	s.add(min(len(lines)*15/100, 750), spans, rows)
	return nil
}

// add scores the alerts of one series; rows before first do not count. The earliest alert in a window avoids a miss, which costs 1, and
// earns up to 1. Any alert outside of a window costs 0.11, or less shortly after one.
func (s *nabScore) add(first int, spans [][2]int, alerts []int) {
	curve := func(x float64) float64 { return -math.Tanh(2.5 * x) }
	for _, span := range spans {
		if s.labelled++; span[1] >= first {
			s.counted++
		}
	}
	found := map[int]bool{}
	for _, row := range slices.DeleteFunc(alerts, func(row int) bool { return row < first }) {
		from, to := -1, -1 // the last window that began before the alert
		for _, span := range spans {
			if span[0] <= row && span[0] > from {
				from, to = span[0], span[1]
			}
		}
		if row > to {
			s.gain += 0.11 * curve(float64(row-to)/float64(max(to-from, 1)))
			s.falseAlerts++
		} else if !found[from] {
			found[from] = true
			s.gain += 1 + curve(float64(row-to-1)/float64(to-from+1))/curve(-1)
			s.found++
		}
	}
}
