package cli

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const (
	regionListWait   = 2 * time.Second // for a region's part of a list
	regionReportWait = 4 * time.Second // for a probe, which has a shorter timeout of its own
)

type regionAnswer[T any] struct {
	region string
	value  T
}

// askRegions asks regions at the same time; without names, all of them. It names those that fail on the standard error,
// and fails only if all do. This cluster's own region has no time limit.
func askRegions[T any](ctx context.Context, a *app, c *client.Client, names []string, wait time.Duration,
	ask func(ctx context.Context, region string) (T, error)) (answers []regionAnswer[T], err error) {
	known, err := c.RegionNames(ctx)
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		names = known.All
	}
	values, failures := make([]T, len(names)), make([]error, len(names))
	limited, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	var group sync.WaitGroup
	for i, name := range names {
		group.Go(func() {
			if name == known.Own {
				values[i], failures[i] = ask(ctx, name)
			} else if values[i], failures[i] = ask(limited, name); failures[i] != nil && limited.Err() != nil {
				failures[i] = api.Errorf(api.CodeUnavailable, "did not answer within %v", wait).On(api.KindRegion, name).
					Do("see: debvisor region health")
			}
		})
	}
	group.Wait()
	if len(names) > 0 && !slices.Contains(failures, nil) {
		return nil, failures[0]
	}
	for i, name := range names {
		if failures[i] == nil {
			answers = append(answers, regionAnswer[T]{name, values[i]})
		} else {
			a.notef("region %s is omitted: %s", clean(name), clean(api.AsError(failures[i]).Message))
		}
	}
	return answers, nil
}

func (s *selection) regionFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&s.everywhere, "all-regions", false, "list objects in this region and all its peers")
}

// listEverywhere is list --all-regions.
func (n *noun[R]) listEverywhere(ctx context.Context, a *app, c *client.Client, o client.ListOptions) error {
	answers, err := askRegions(ctx, a, c, nil, regionListWait, func(ctx context.Context, region string) ([]R, error) {
		there := c.InRegion(region)
		list, err := n.list(ctx, there, o)
		if err != nil {
			return nil, err
		}
		return list.Items, n.complete(ctx, a, there, o, list.Items)
	})
	if err != nil {
		return err
	}
	var rows []R
	var from []string
	for _, answer := range answers {
		rows, from = append(rows, answer.value...), append(from, slices.Repeat([]string{answer.region}, len(answer.value))...)
	}
	if a.structured() {
		return emitWithRegions(a, rows, from)
	}
	regionOf := map[*R]string{}
	for i := range rows {
		regionOf[&rows[i]] = from[i]
	}
	wider := *n
	wider.columns = append([]column[R]{{title: "REGION", keep: true,
		value: func(_ *app, row *R) string { return regionOf[row] }}}, n.columns...)
	a.printf("%s", wider.render(a, rows, o.All))
	return nil
}

// emitWithRegions adds the field in_region to each row. Some kinds have a field named region.
func emitWithRegions[R any](a *app, rows []R, from []string) error {
	var objects []map[string]json.RawMessage
	raw, err := json.Marshal(items(rows))
	if err == nil {
		err = json.Unmarshal(raw, &objects)
	}
	for i := 0; i < len(objects) && err == nil; i++ {
		objects[i]["in_region"], err = json.Marshal(from[i])
	}
	if err != nil {
		return err
	}
	return a.emit(objects)
}
