package zfs

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// dataset is a zvol or a snapshot of one.
type dataset struct {
	name      string
	sizeBytes int64
	usedBytes int64
	written   int64  // bytes since the previous snapshot
	origin    string // full name of the snapshot that it is a clone of
	cloned    bool
}

const listColumns = "name,volsize,used,written,origin,clones"

// list returns the zvols and snapshots down to a depth below a name, the oldest first.
func (p *pool) list(ctx context.Context, name string, depth int) ([]dataset, error) {
	types := "volume,snapshot"
	if name == "" {
		types += ",filesystem"
	}
	out, err := p.read(ctx, "list", "-Hp", "-d", strconv.Itoa(depth), "-t", types, "-s", "createtxg", "-o", listColumns, p.full(name))
	if err != nil {
		return nil, err
	}
	return parseList(string(out), p.root)
}

// parseList reads listColumns, and keeps the zvols that are children of root, with their snapshots.
func parseList(out, root string) ([]dataset, error) {
	var all []dataset
	for line := range strings.Lines(out) {
		f := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		if len(f) != strings.Count(listColumns, ",")+1 {
			return nil, fmt.Errorf("read the output of zfs list: unexpected line %.200q", line)
		}
		name, below := strings.CutPrefix(f[0], root+"/")
		if !below || strings.Contains(name, "/") || f[1] == "-" {
			continue
		}
		n, err := parseSizes(f[1:4])
		if err != nil {
			return nil, err
		}
		all = append(all, dataset{name: name, sizeBytes: n[0], usedBytes: n[1], written: n[2], origin: f[4], cloned: f[5] != "" && f[5] != "-"})
	}
	return all, nil
}

func parseSizes(fields []string) ([]int64, error) {
	sizes := make([]int64, len(fields))
	for i, field := range fields {
		n, err := strconv.ParseUint(field, 10, 63)
		if err != nil {
			return nil, fmt.Errorf("read the output of zfs list: %w", err)
		}
		sizes[i] = int64(n)
	}
	return sizes, nil
}

// family is a zvol with its snapshots.
type family struct {
	dataset
	snapshots []dataset // the oldest first
}

// snapshot finds one by the part of its name that begins with "@".
func (f family) snapshot(suffix string) (dataset, bool) {
	i := slices.IndexFunc(f.snapshots, func(d dataset) bool { return d.name == f.name+suffix })
	if i < 0 {
		return dataset{}, false
	}
	return f.snapshots[i], true
}

// families groups a list by zvol, ordered by name.
func families(all []dataset) []family {
	var zvols []family
	snapshots := map[string][]dataset{}
	for _, d := range all {
		if of, _, ok := strings.Cut(d.name, "@"); ok {
			snapshots[of] = append(snapshots[of], d)
		} else {
			zvols = append(zvols, family{dataset: d})
		}
	}
	for i := range zvols {
		zvols[i].snapshots = snapshots[zvols[i].name]
	}
	slices.SortFunc(zvols, func(a, b family) int { return strings.Compare(a.name, b.name) })
	return zvols
}
