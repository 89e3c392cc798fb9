package main

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	// A metric is declared by its name and then its help, which is a sentence. Most collectors add a prefix to their names.
	metricDeclaration = regexp.MustCompile(`(g\.Set\(|g\.Each\(|HistogramOpts\{Name: )?"([a-z0-9_]+)"[,:]\s+(?:Help:\s+)?"(\w[^"]*\.)"`)
	metricPrefix      = regexp.MustCompile(`"(debvisor_\w*)"\s*\+`)
	stringJoint       = regexp.MustCompile(`"\s*\+\s*"`)
)

// metricSources match the files that declare metrics, including those of any service and its engines.
var metricSources = []string{
	nodePackage + "/*.go", "api/httpd/*.go", "api/grpcd/*.go", "internal/service/*/*.go", "internal/service/*/*/*.go",
	"internal/service/*/*/daemon/*.go",
}

// metricsPage lists the metrics of /metrics from their declarations. A scrape would miss those of unused services.
func metricsPage(root string) ([]byte, error) {
	rows := map[string]string{}
	for _, pattern := range metricSources {
		names, _ := filepath.Glob(filepath.Join(root, pattern))
		for _, name := range names {
			text, err := os.ReadFile(name)
			if err != nil {
				return nil, err
			}
			if !strings.HasSuffix(name, "_test.go") {
				addMetrics(rows, stringJoint.ReplaceAllString(string(text), ""))
			}
		}
	}
	var b bytes.Buffer
	b.WriteString("<!-- Written by make generate from the declarations of the metrics; do not edit. -->\n\n# Metrics\n\n" +
		"Every node serves these at `/metrics`, together with the standard `go_*` and `process_*` metrics. A metric appears once its\n" +
		"service is in use. [Prometheus and Grafana](../guide/prometheus.md) explains how to scrape and aggregate them.\n\n" +
		"| Metric | Type | Description |\n|---|---|---|\n")
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		fmt.Fprintf(&b, "| `%s` | %s |\n", name, rows[name])
	}
	return b.Bytes(), nil
}

func addMetrics(rows map[string]string, source string) {
	prefix := metricPrefix.FindStringSubmatch(source)
	for _, m := range metricDeclaration.FindAllStringSubmatch(source, -1) {
		form, name, help := m[1], m[2], m[3]
		switch {
		case strings.HasPrefix(name, "debvisor_"):
		case strings.HasPrefix(form, "g."):
			name = "debvisor_" + name
		case prefix != nil:
			name = prefix[1] + name
		default:
			continue
		}
		kind := "gauge"
		if strings.HasPrefix(form, "Histogram") {
			kind = "histogram"
		} else if strings.HasSuffix(name, "_total") {
			kind = "counter"
		}
		rows[name] = kind + " | " + help
	}
}
