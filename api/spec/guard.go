package spec

import (
	"context"
	"fmt"
	"math/big"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

// Limits of evaluating a set of files.
const (
	StepsMax          = 2_000_000        // operands, arguments and loop iterations
	EvaluationTimeMax = 20 * time.Second // of ParseContext
)

// numberDigitsMax is the longest text that is converted to a number: conversion takes quadratic time.
const numberDigitsMax = 2 * NumberBitsMax

// ParseContext is Parse that returns when ctx ends or EvaluationTimeMax has passed. The HCL library cannot be
// interrupted within a step, so the abandoned evaluation ends in the background at its next step.
func ParseContext(ctx context.Context, files []File, o Options) (*Set, error) {
	return inTime(ctx, func(stop <-chan struct{}) (*Set, error) { return parse(files, o, stop) })
}

// inTime waits for an evaluation until ctx ends or EvaluationTimeMax has passed, and then closes stop.
func inTime[T any](ctx context.Context, evaluate func(stop <-chan struct{}) (T, error)) (T, error) {
	tooSlow := api.Errorf(api.CodeLimit, "evaluating the files takes longer than %v (EvaluationTimeMax)", EvaluationTimeMax).
		Do("split the files, or simplify their expressions")
	ctx, cancel := context.WithTimeoutCause(ctx, EvaluationTimeMax, tooSlow)
	defer cancel()
	var result, none T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = evaluate(ctx.Done())
		done <- err
	}()
	select {
	case err := <-done:
		if ctx.Err() == nil {
			return result, err
		}
	case <-ctx.Done():
	}
	return none, context.Cause(ctx)
}

// ParseSyntax parses an HCL file that declares no objects, such as a node's configuration. The file may be encoded
// like any other, and its nesting, numbers and loops have the same limits.
func ParseSyntax(raw []byte, name string) (*hcl.File, hcl.Diagnostics) {
	p := &parser{scope: newScope()}
	if body := p.read(File{Name: name, Data: raw}); body != nil {
		return &hcl.File{Body: body}, nil
	}
	var diags hcl.Diagnostics
	for _, problem := range p.problems.list {
		at := hcl.Pos{Line: max(problem.At.Line, 1), Column: max(problem.At.Column, 1)}
		summary, detail, ok := strings.Cut(problem.Err.Error(), ": ")
		if !ok {
			summary, detail = "invalid file", summary
		}
		diags = append(diags, &hcl.Diagnostic{Severity: hcl.DiagError, Summary: summary, Detail: detail,
			Subject: &hcl.Range{Filename: name, Start: at, End: at}})
	}
	return nil, diags
}

// meter counts the steps of all expressions of a set.
type meter struct {
	steps   int
	stop    <-chan struct{} // nil: never
	stopped hcl.Diagnostics // why no further step is taken
}

// step reports whether evaluation may go on.
func (m *meter) step(at hcl.Range) bool {
	select {
	case <-m.stop:
		m.steps = StepsMax
	default:
	}
	if m.steps++; m.steps > StepsMax && m.stopped == nil {
		m.stopped = refusal(at, "the expressions take more than %d steps (StepsMax)", StepsMax)
	}
	return m.stopped == nil
}

func refusal(at hcl.Range, format string, args ...any) hcl.Diagnostics {
	return hcl.Diagnostics{{Severity: hcl.DiagError, Summary: fmt.Sprintf(format, args...), Subject: at.Ptr()}}
}

// guarded is an operand, an argument or the body of a loop. It counts a step, and stops a number with a huge
// exponent before the library computes with it or writes out its digits.
type guarded struct {
	*hclsyntax.ParenthesesExpr // makes it a node of the syntax tree, with the expression as its child
	meter                      *meter
	numeric                    bool // a text in this place is converted to a number
}

// Value implements hcl.Expression.
func (g *guarded) Value(ctx *hcl.EvalContext) (cty.Value, hcl.Diagnostics) {
	if !g.meter.step(g.SrcRange) {
		return cty.DynamicVal, g.meter.stopped[:1:1]
	}
	v, diags := g.Expression.Value(ctx)
	if g.numeric && holdsHugeNumber(v) {
		return cty.DynamicVal, append(diags, refusal(g.SrcRange, "%s", hugeNumber)...)
	}
	return v, diags
}

// UnwrapExpression lets the library see through the guard, e.g. to the keyword in list(string).
func (g *guarded) UnwrapExpression() hcl.Expression { return g.Expression }

var hugeNumber = fmt.Sprintf("the number has more than %d bits (NumberBitsMax)", NumberBitsMax)

// holdsHugeNumber reports whether v, or any element of it, is a number out of range or a text that converts to one.
func holdsHugeNumber(v cty.Value) bool {
	switch {
	case v == cty.NilVal || v.IsNull() || !v.IsKnown():
		return false
	case v.Type() == cty.Number:
		exponent := v.AsBigFloat().MantExp(new(big.Float))
		return exponent > NumberBitsMax || exponent < -NumberBitsMax
	case v.Type() == cty.String:
		text := v.AsString()
		if len(text) > numberDigitsMax {
			return strings.Trim(text[:numberDigitsMax], "0123456789+-.eEpP") == ""
		}
		n, err := cty.ParseNumberVal(text)
		return err == nil && holdsHugeNumber(n)
	case v.CanIterateElements():
		for it := v.ElementIterator(); it.Next(); {
			if _, element := it.Element(); holdsHugeNumber(element) {
				return true
			}
		}
	}
	return false
}

// guard puts guards into a syntax tree, and refuses literal numbers that are out of range.
func (p *parser) guard(root hclsyntax.Node) bool {
	wrap := func(e *hclsyntax.Expression, numeric bool) {
		if *e != nil {
			*e = &guarded{&hclsyntax.ParenthesesExpr{Expression: *e, SrcRange: (*e).Range()}, &p.scope.meter, numeric}
		}
	}
	ok := true
	_ = hclsyntax.VisitAll(root, func(n hclsyntax.Node) hcl.Diagnostics { // it only returns what this function does
		switch e := n.(type) {
		case *hclsyntax.LiteralValueExpr:
			if e.Val.Type() == cty.Number && holdsHugeNumber(e.Val) {
				ok = false
				p.problems.limit(position(e.SrcRange), "%s", hugeNumber)
			}
		case *hclsyntax.BinaryOpExpr:
			numeric := e.Op.Impl.Params()[0].Type == cty.Number
			wrap(&e.LHS, numeric)
			wrap(&e.RHS, numeric)
		case *hclsyntax.UnaryOpExpr:
			wrap(&e.Val, e.Op == hclsyntax.OpNegate)
		case *hclsyntax.FunctionCallExpr:
			for i := range e.Args {
				wrap(&e.Args[i], takesNumber(e.Name, i))
			}
		case *hclsyntax.ObjectConsExpr:
			guardKeys(e)
		case *hclsyntax.ForExpr:
			wrap(&e.ValExpr, false)
			wrap(&e.CondExpr, false)
		}
		return nil
	})
	return ok
}

// takesNumber reports whether a function may convert its argument i to a number. format checks its own.
func takesNumber(function string, i int) bool {
	switch function {
	case "ceil", "cidrhost", "cidrsubnet", "floor", "max", "min", "range", "tonumber":
		return true
	case "lookup":
		return i == 2 // the default takes the type of the map's elements
	}
	return false
}

var formatVerb = lazy.Regexp(`%[^a-zA-Z%]*[a-zA-Z%]`)

// formatsHugeNumber reports whether a numeric verb of a format gets a number that is out of range.
func formatsHugeNumber(format string, args []cty.Value) bool {
	for _, verb := range formatVerb().FindAllString(format, -1) {
		if len(args) == 0 || strings.HasSuffix(verb, "%") {
			continue
		}
		if strings.ContainsAny(verb, "bdoxXeEfgG") && holdsHugeNumber(args[0]) {
			return true
		}
		args = args[1:]
	}
	return false
}
