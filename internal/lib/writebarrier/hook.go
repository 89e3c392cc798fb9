package writebarrier

import "context"

// Hook is called with the arguments of a program before it starts, and the function that it returns once the program has exited.
type Hook func(args []string) (exited func(failed bool), err error)

type hookKey struct{}

// WithHook has hook see the programs that are run with the returned context.
func WithHook(ctx context.Context, hook Hook) context.Context {
	return context.WithValue(ctx, hookKey{}, hook)
}

// BeforeProgram calls the hook of ctx, if it has one.
func BeforeProgram(ctx context.Context, args []string) (exited func(failed bool), err error) {
	if hook, ok := ctx.Value(hookKey{}).(Hook); ok {
		return hook(args)
	}
	return func(bool) {}, nil
}
