// Package loglevel gives each component of a node its own log level, which can change while the node runs.
package loglevel

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/telemetry"
)

// rootComponent stands for the lines without a logger name.
const rootComponent = "node"

// Logger is the root logger of a node. Each name given to Named is a component; loggers derived from one share its level.
type Logger struct {
	hclog.Logger
	options hclog.LoggerOptions
	recent  *recent

	mu         sync.Mutex
	components map[string]*component
	sink       hclog.SinkAdapter
}

type component struct {
	hclog.InterceptLogger
	until time.Time
	reset *time.Timer
}

// New returns a logger whose components start at options.Level.
func New(options hclog.LoggerOptions) *Logger {
	options.Mutex = &sync.Mutex{} // all components write to one output
	kept := &recent{next: cmp.Or(options.Output, hclog.DefaultOutput)}
	options.Output = kept
	root := &component{InterceptLogger: hclog.NewInterceptLogger(&options)}
	return &Logger{Logger: root.InterceptLogger, options: options, recent: kept, components: map[string]*component{rootComponent: root}}
}

// Named implements hclog.Logger.
func (l *Logger) Named(name string) hclog.Logger {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.components[name]
	if c == nil {
		options := l.options
		options.Name = name
		c = &component{InterceptLogger: hclog.NewInterceptLogger(&options)}
		if l.components[name] = c; l.sink != nil {
			c.RegisterSink(&filter{c, l.sink})
		}
	}
	return c.InterceptLogger
}

// Tee also passes each line that is written from now on to sink. It may be called once.
func (l *Logger) Tee(sink hclog.SinkAdapter) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sink = sink
	for _, c := range l.components {
		c.RegisterSink(&filter{c, sink})
	}
}

// filter applies the level, which hclog does not do for sinks.
type filter struct {
	of   *component
	next hclog.SinkAdapter
}

// Accept implements hclog.SinkAdapter.
func (f *filter) Accept(name string, level hclog.Level, msg string, args ...any) {
	if level >= f.of.GetLevel() {
		f.next.Accept(name, level, msg, args...)
	}
}

// Levels lists the components by name.
func (l *Logger) Levels() telemetry.LogLevels {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := telemetry.LogLevels{Default: l.options.Level.String()}
	for _, name := range slices.Sorted(maps.Keys(l.components)) {
		c := l.components[name]
		out.Components = append(out.Components, telemetry.LogLevel{Component: name, Level: c.GetLevel().String(), Until: c.until})
	}
	return out
}

// Set changes the level of one component or of all, and cancels their earlier time limits.
func (l *Logger) Set(args telemetry.LogLevelArgs) error {
	if err := args.Validate(); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if args.Component != "" && l.components[args.Component] == nil {
		return api.Invalid("component", "invalid value %q", args.Component).
			Allow("%s", strings.Join(slices.Sorted(maps.Keys(l.components)), ", "))
	}
	for name, c := range l.components {
		if args.Component == "" || args.Component == name {
			l.set(c, args)
		}
	}
	return nil
}

func (l *Logger) set(c *component, args telemetry.LogLevelArgs) {
	if c.reset != nil {
		c.reset.Stop()
	}
	c.reset, c.until = nil, time.Time{}
	if args.Level == telemetry.LevelDefault {
		c.SetLevel(l.options.Level)
		return
	}
	if c.SetLevel(hclog.LevelFromString(args.Level)); args.For == 0 {
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(args.For, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if c.reset == timer { // Stop may have come too late
			l.set(c, telemetry.LogLevelArgs{Level: telemetry.LevelDefault})
		}
	})
	c.reset, c.until = timer, time.Now().Add(args.For).UTC()
}
