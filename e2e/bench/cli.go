package main

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"
)

const cliStartsPerTurn = 30

// cliStart runs commands that need no cluster in turns with restic. "vm" is the largest branch of the command tree.
func cliStart(ctx context.Context, b *bench) error {
	commands := [][]string{{"restic", "version"}, {b.binary, "version"}, {b.binary, "vm", "list", "--help"}}
	took := make([][]time.Duration, len(commands))
	for range cliStartsPerTurn * b.turns {
		for i, words := range commands {
			from := time.Now()
			if err := exec.CommandContext(ctx, words[0], words[1:]...).Run(); err != nil {
				return fmt.Errorf("%s: %w", strings.Join(words, " "), err)
			}
			took[i] = append(took[i], time.Since(from))
		}
	}
	restic := median(took[0])
	b.add("restic version", restic.Round(100*time.Microsecond).String(), "", false)
	for i := 1; i < len(commands); i++ {
		name := "debvisor " + strings.Join(commands[i][1:], " ")
		ratio := float64(median(took[i])) / float64(restic)
		b.add(name, median(took[i]).Round(100*time.Microsecond).String(), "", false)
		b.add(name+", ratio to restic", fmt.Sprintf("%.2f", ratio), "1.40", ratio <= 1.4)
	}
	return nil
}
