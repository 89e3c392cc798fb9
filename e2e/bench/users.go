package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"
)

const thinkTime = time.Second // between the actions of a user, on average

// users ramps the number of simulated users up and down, on three nodes with 100 VMs and every service.
func users(ctx context.Context, b *bench) error {
	r := b.startServices(ctx, "users", 3)
	defer r.stop()
	if r.grow(0, usualVMs); r.err != nil {
		return r.err
	}
	var nodes []*loadClient
	for _, address := range r.east.addresses {
		l, err := r.east.load(address)
		if err != nil {
			return err
		}
		defer l.close()
		nodes = append(nodes, l)
	}
	for _, count := range []int{10, 100, 500, 100, 10} {
		window := 4 * b.window
		took, failures := runUsers(ctx, nodes, count, window)
		if len(took) == 0 {
			return fmt.Errorf("no user acted within %v", window)
		}
		slices.Sort(took)
		text := fmt.Sprintf("%.0f actions/s, median %.1f ms, p99 %.1f ms, %d failed", float64(len(took))/window.Seconds(),
			median(took).Seconds()*1000, took[len(took)*99/100].Seconds()*1000, len(failures))
		if len(failures) > 0 {
			text += ", e.g. " + failures[0].Error()
		}
		b.add(fmt.Sprintf("%d users", count), text, "none fails", len(failures) == 0)
	}
	return nil
}

func runUsers(ctx context.Context, nodes []*loadClient, count int, window time.Duration) (took []time.Duration, failures []error) {
	stage, cancel := context.WithTimeout(ctx, window)
	defer cancel()
	var mu sync.Mutex
	var all sync.WaitGroup
	for user := range count {
		all.Go(func() {
			for settle(stage, rand.N(2*thinkTime)); stage.Err() == nil; settle(stage, rand.N(2*thinkTime)) {
				began := time.Now()
				err := act(ctx, nodes[user%len(nodes)])
				mu.Lock()
				if took = append(took, time.Since(began)); err != nil {
					failures = append(failures, err)
				}
				mu.Unlock()
			}
		})
	}
	all.Wait()
	return took, failures
}

// act picks one action: 80 % are reads, 5 % dry runs and 15 % changes.
func act(ctx context.Context, l *loadClient) error {
	vm := fmt.Sprint("vm", rand.N(usualVMs))
	method, path, body := http.MethodGet, "vms/"+vm, []byte(nil)
	switch n := rand.N(100); {
	case n < 35:
	case n < 55:
		path = "vms"
	case n < 75:
		path = serviceViews()[rand.N(len(serviceViews()))]
	case n < 80:
		path = "why/vm/" + vm
	case n < 85:
		method, path, body = http.MethodPatch, path+"?plan=true", []byte(`{"cpus":2}`)
	case n < 94:
		method, body = http.MethodPatch, fmt.Appendf(nil, `{"description":"%d"}`, rand.Int())
	case n < 99:
		method, path = http.MethodPost, path+[]string{"/stop", "/start"}[n%2]
	default:
		method, path, body = http.MethodPost, "vms", fmt.Appendf(nil, `{"name":"new%d","cpus":1,"memory_bytes":16777216}`, rand.Int())
	}
	_, err := l.call(ctx, method, "/v1/"+path, body)
	return err
}
