package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/series"
)

const (
	monitoringFormat  = "debvisor-monitoring-1"
	monitoringLineMax = 1 << 20
)

// monitoringLine is one line of an export; one field is set. The first line has the format, and the last one marks the end.
type monitoringLine struct {
	Format   string               `json:"format,omitzero"`
	Rule     *api.AlertRule       `json:"alert_rule,omitzero"`
	Baseline *api.Baseline        `json:"baseline,omitzero"`
	Block    *series.HistoryBlock `json:"block,omitzero"`
	End      bool                 `json:"end,omitzero"`
}

// monitoringCounts is the result of an export or import.
type monitoringCounts struct {
	Rules     int      `json:"alert_rules"`
	Baselines int      `json:"baselines"`
	Blocks    int      `json:"blocks"`
	Skipped   []string `json:"skipped,omitzero"` // objects that the cluster does not have
	Missing   []string `json:"missing,omitzero"` // nodes that did not answer
}

func (n *monitoringCounts) report(a *app, verb string) error {
	for _, list := range []*[]string{&n.Skipped, &n.Missing} {
		*list = slices.Compact(slices.Sorted(slices.Values(*list)))
	}
	if len(n.Skipped) > 0 {
		a.notef("warning: skipped, because they do not exist here: %s", clean(strings.Join(n.Skipped, ", ")))
	}
	if len(n.Missing) > 0 {
		a.notef("warning: some history may be missing; no answer from %s", clean(strings.Join(n.Missing, ", ")))
	}
	return a.result(n, "%s: alert rules %d, baselines %d, history blocks %d", verb, n.Rules, n.Baselines, n.Blocks)
}

func systemCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{Use: "system", Short: "Manage the monitoring system",
		Example: "  debvisor system stats\n  debvisor system export monitoring.jsonl"}
	cmd.AddCommand(systemStatsCommand(a), systemConfigCommand(a), systemExportCommand(a), systemImportCommand(a))
	return cmd
}

func systemStatsCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "stats", Short: "Show monitoring statistics and disk usage", Example: "  debvisor system stats", Args: exactly(),
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			s, err := c.MonitoringStats(ctx)
			if err != nil {
				return err
			}
			if a.structured() {
				return a.emit(s)
			}
			t := table{titles: []string{"NODE", "RECORDING", "STORED", "DISK", "PROBLEM"}, keep: []bool{true, true, true, true, false}}
			for _, n := range s.Nodes {
				t.rows = append(t.rows, []string{clean(n.Node), strconv.Itoa(n.Recording) + " series", strconv.Itoa(n.Series) + " series",
					usedOf(n.DiskBytes, s.HistoryMaxBytes), dash(clean(n.Problem))})
			}
			for _, node := range s.Missing {
				t.rows = append(t.rows, []string{clean(node), "-", "-", "-", "unreachable"})
			}
			a.printf("%s\nAlert rules:    %d\nFiring alerts:  %d\nBaselines:      %d\n", t.render(a.limit()), s.Rules, s.AlertsFiring, s.Baselines)
			if s.Synthetic > 0 {
				a.printf("Synthetic:      %d VMs and pools have generated history (label synthetic=true)\n", s.Synthetic)
			}
			return nil
		}),
	}
}

func systemExportCommand(a *app) *cobra.Command {
	return outForArgument(&cobra.Command{
		Use: "export --out FILE", Short: "Write history, baselines and alert rules to a file",
		Example: "  debvisor system export --out monitoring.jsonl",
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			if _, err := os.Lstat(args[0]); err == nil {
				return api.Errorf(api.CodeConflict, "%s already exists", args[0]).Do("choose another name, or delete the file")
			}
			f, err := os.CreateTemp(filepath.Dir(args[0]), ".export-*")
			if err != nil {
				return fmt.Errorf("write %s: %w", args[0], err)
			}
			defer func() { _ = os.Remove(f.Name()) }()
			w := bufio.NewWriter(f)
			counts, err := exportMonitoring(ctx, c, json.NewEncoder(w))
			if closed := errors.Join(w.Flush(), f.Sync(), f.Close()); err != nil {
				return err
			} else if closed != nil {
				return fmt.Errorf("write %s: %w", args[0], closed)
			}
			if err := os.Rename(f.Name(), args[0]); err != nil {
				return err
			}
			return counts.report(a, "exported")
		}),
	})
}

func exportMonitoring(ctx context.Context, c *client.Client, out *json.Encoder) (n monitoringCounts, err error) {
	rules, err := client.Resource[api.AlertRule](c, api.KindAlertRule).All(ctx, client.ListOptions{})
	if err != nil {
		return n, err
	}
	baselines, err := client.Resource[api.Baseline](c, api.KindBaseline).All(ctx, client.ListOptions{})
	if err != nil {
		return n, err
	}
	write := func(line monitoringLine) {
		if err == nil {
			err = out.Encode(line)
		}
	}
	write(monitoringLine{Format: monitoringFormat})
	for i := range rules.Items {
		write(monitoringLine{Rule: &rules.Items[i]})
	}
	for i := range baselines.Items {
		write(monitoringLine{Baseline: &baselines.Items[i]})
	}
	n.Rules, n.Baselines = len(rules.Items), len(baselines.Items)
	for page, first := (&series.HistoryPage{}), true; err == nil && (first || page.Next != ""); first = false {
		if page, err = c.ExportHistory(ctx, page.Next); err != nil {
			return n, err
		}
		for i := range page.Blocks {
			write(monitoringLine{Block: &page.Blocks[i]})
		}
		n.Blocks, n.Missing = n.Blocks+len(page.Blocks), append(n.Missing, page.Missing...)
	}
	write(monitoringLine{End: true})
	return n, err
}

func systemImportCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "import FILE", Short: "Read history, baselines and alert rules from an export",
		Long: `Reads a file that "system export" wrote. History is merged with that of the VMs,
nodes, pools and tenants that have the same names here; others are skipped.
Baselines and alert rules replace those of the same name. It is safe to repeat.`,
		Example: "  debvisor system import monitoring.jsonl", Args: exactly("FILE"),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			if err := readMonitoring(args[0], func(*monitoringLine) error { return nil }); err != nil {
				return err // before anything is changed
			}
			var n monitoringCounts
			var blocks []series.HistoryBlock
			err := readMonitoring(args[0], func(line *monitoringLine) error {
				if line.Block != nil {
					blocks = append(blocks, *line.Block)
				}
				if len(blocks) < series.ImportBlocksMax && !line.End {
					return n.importObject(ctx, c, line)
				}
				part, err := c.ImportHistory(ctx, blocks)
				n.Blocks, n.Skipped, blocks = n.Blocks+part.Blocks, append(n.Skipped, part.Skipped...), nil
				return err
			})
			if err != nil {
				return err
			}
			return n.report(a, "imported")
		}),
	}
}

func (n *monitoringCounts) importObject(ctx context.Context, c *client.Client, line *monitoringLine) error {
	if b := line.Baseline; b != nil {
		b.Meta, b.ObjectID = api.Meta{Name: b.Name}, ""
		_, err := c.Call(ctx, http.MethodPost, "/v1/baselines/"+url.PathEscape(b.Name)+"/import", nil, b, nil)
		if api.CodeOf(err) == api.CodeNotFound {
			n.Skipped = append(n.Skipped, b.Kind+" "+b.Object)
			return nil
		}
		n.Baselines++
		return err
	}
	if line.Rule == nil {
		return nil
	}
	rules, rule := client.Resource[api.AlertRule](c, api.KindAlertRule), line.Rule
	rule.Meta = api.Meta{Name: rule.Name, Labels: rule.Labels}
	if have, _, err := rules.Get(ctx, "", rule.Name, client.ReadOptions{}); err == nil {
		rule.Modified = have.Modified
	} else if api.CodeOf(err) != api.CodeNotFound {
		return err
	}
	n.Rules++
	_, err := rules.Put(ctx, rule)
	return err
}

// readMonitoring visits the lines of an export, and fails unless it is complete.
func readMonitoring(name string, visit func(*monitoringLine) error) error {
	f, err := os.Open(name)
	if err != nil {
		return api.Errorf(api.CodeInvalid, "the export cannot be read: %v", err)
	}
	defer func() { _ = f.Close() }()
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, monitoringLineMax)
	for number := 1; lines.Scan(); number++ {
		var line monitoringLine
		if json.Unmarshal(lines.Bytes(), &line) != nil || number == 1 && line.Format != monitoringFormat {
			return api.Errorf(api.CodeInvalid, "line %d of %s is not in the format %s", number, name, monitoringFormat).
				Do("create the file with debvisor system export")
		}
		if err := visit(&line); err != nil || line.End {
			return err
		}
	}
	return api.Errorf(api.CodeInvalid, "%s is incomplete", name).Do("create it again with debvisor system export")
}
