package lab

import (
	"context"
	"testing"
)

// VariablesGuestFor is the tiny guest for a direct boot with UEFI. It can mount efivarfs, and has no guest agent.
func VariablesGuestFor(t testing.TB) Guest {
	t.Helper()
	g, err := guestOnce(t.Context(), cached("variables-guest"), guestVersion(), func(ctx context.Context, work string, g Guest) error {
		root, err := unpackDebian(ctx, work)
		if err != nil {
			return err
		}
		initrd, err := packInitrd(root, guestInit, []string{"efivarfs"}, func(*cpioWriter) error { return nil })
		if err != nil {
			return err
		}
		return writeKernel(root, g, initrd)
	})
	if err != nil {
		t.Fatal(err)
	}
	return g
}
