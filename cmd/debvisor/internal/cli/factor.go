package cli

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func factors() *noun[api.Factor] {
	n := nounOf[api.Factor](api.KindFactor, "second factors")
	n.columns = slices.Concat([]column[api.Factor]{{title: "USER", value: func(_ *app, f *api.Factor) string { return f.Name }},
		{title: "STATE", keep: true, value: func(_ *app, f *api.Factor) string { return factorState(f) }},
		{title: "USED", keep: true, value: func(a *app, f *api.Factor) string { return age(a.now(), f.UsedAt) }},
		{title: "RECOVERY CODES", keep: true, value: func(_ *app, f *api.Factor) string { return strconv.Itoa(f.CodesLeft) }},
	}, metaColumns(n.head))
	n.remove = func(ctx context.Context, c *client.Client, _, name string, o ...client.Option) error {
		return c.ResetFactor(ctx, name, o...)
	}
	return n
}

// factorState is whether a second factor counts, in a word.
func factorState(f *api.Factor) string {
	switch {
	case f == nil:
		return "off"
	case f.Confirmed:
		return "on"
	}
	return "unconfirmed"
}

func factorCommand(a *app) *cobra.Command {
	n := factors()
	cmd := n.command(a, enableFactorCommand(a), confirmFactorCommand(a), factorCodesCommand(a), disableFactorCommand(a), resetFactorCommand(a))
	cmd.Long = `Works with second factors: codes of six digits that a device shows anew every
30 seconds (TOTP), and recovery codes for when the device is gone. Enable,
confirm, codes and disable are about your own and need debvisor login.`
	return cmd
}

func enableFactorCommand(a *app) *cobra.Command {
	var file string
	var ch change
	cmd := &cobra.Command{
		Use: "enable", Short: "Turn your second factor on",
		Long: `Makes a secret for your device, shows it once, and asks for a code that the
device makes of it. From then on signing in takes a code. Without a terminal,
show the code within 15 minutes: debvisor factor confirm.`,
		Example: "  debvisor factor enable\n  debvisor factor enable --password-file ada.password -o json",
		Args:    exactly(),
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			password, err := a.secret("password", file, false)
			if err != nil {
				return err
			}
			var made *api.FactorSecret
			planned, err := ch.do(a, func(o ...client.Option) (err error) {
				made, err = c.EnableFactor(ctx, password, o...)
				return err
			})
			if err != nil || planned {
				return err
			}
			if a.structured() {
				return a.emit(made)
			}
			if err := a.showFactor(made); err != nil {
				return err
			}
			if !a.asking {
				a.notef("it counts once a code is confirmed: debvisor factor confirm --code-file -")
				return nil
			}
			code, err := a.secret("code that the device shows", "", false)
			if err != nil {
				return err
			}
			codes, err := c.ConfirmFactor(ctx, code)
			if err != nil {
				return err
			}
			return a.showCodes(codes, "your second factor is on, and your other sessions have ended")
		}),
	}
	ch.flags(cmd)
	cmd.Flags().StringVar(&file, "password-file", "", "file with your password")
	return cmd
}

// showFactor shows what a device needs. Only a terminal gets the picture.
func (a *app) showFactor(made *api.FactorSecret) error {
	if a.terminal {
		picture, err := qrText(made.URL)
		if err != nil {
			return err
		}
		a.printf("%s\n", picture)
	}
	a.notef("take this secret into your device; it is shown once:")
	a.printf("%s\n%s\n", made.Secret, made.URL)
	return nil
}

// showCodes shows recovery codes, once.
func (a *app) showCodes(codes *api.RecoveryCodes, became string) error {
	if a.structured() {
		return a.emit(codes)
	}
	a.notef("%s; keep these recovery codes, each is good once instead of a code:", became)
	a.printf("%s\n", strings.Join(codes.Codes, "\n"))
	return nil
}

func confirmFactorCommand(a *app) *cobra.Command {
	return a.codesCommand(&cobra.Command{
		Use: "confirm", Short: "Turn your second factor on with a first code",
		Long:    "Shows a code of the secret that debvisor factor enable has made. From then on\nsigning in takes a code; your other sessions end.",
		Example: "  debvisor factor confirm\n  debvisor factor confirm --code-file code",
	}, "your second factor is on, and your other sessions have ended", (*client.Client).ConfirmFactor)
}

func factorCodesCommand(a *app) *cobra.Command {
	return a.codesCommand(&cobra.Command{
		Use: "codes", Short: "Replace your recovery codes",
		Long:    "Makes new recovery codes and shows them once; those before are of no use any\nmore. It takes a code.",
		Example: "  debvisor factor codes\n  debvisor factor codes --code-file code -o json",
	}, "your recovery codes are replaced", (*client.Client).RenewCodes)
}

// codesCommand is a command that takes a code and shows recovery codes.
func (a *app) codesCommand(cmd *cobra.Command, became string, do func(*client.Client, context.Context, string, ...client.Option) (*api.RecoveryCodes, error)) *cobra.Command {
	var file string
	var ch change
	cmd.Args = exactly()
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, _ []string) error {
		code, err := a.secret("code", file, false)
		if err != nil {
			return err
		}
		var codes *api.RecoveryCodes
		planned, err := ch.do(a, func(o ...client.Option) (err error) {
			codes, err = do(c, ctx, code, o...)
			return err
		})
		if err != nil || planned {
			return err
		}
		return a.showCodes(codes, became)
	})
	ch.flags(cmd)
	cmd.Flags().StringVar(&file, "code-file", "", "file with a code; -: standard input")
	return cmd
}

func disableFactorCommand(a *app) *cobra.Command {
	var file, codeFile string
	var ch change
	cmd := &cobra.Command{
		Use: "disable", Short: "Turn your second factor off",
		Long:    "Turns your second factor off; your other sessions end. It takes your password\nand a code. Without either, ask an administrator: debvisor factor reset.",
		Example: "  debvisor factor disable\n  debvisor factor disable --password-file ada.password --code-file code",
		Args:    exactly(),
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			password, err := a.secret("password", file, false)
			if err != nil {
				return err
			}
			code, err := a.secret("code", codeFile, false)
			if err != nil {
				return err
			}
			planned, err := ch.do(a, func(o ...client.Option) error { return c.DisableFactor(ctx, password, code, o...) })
			if err == nil && !planned {
				a.notef("your second factor is off")
			}
			return err
		}),
	}
	ch.flags(cmd)
	cmd.Flags().StringVar(&file, "password-file", "", "file with your password")
	cmd.Flags().StringVar(&codeFile, "code-file", "", "file with a code; -: standard input")
	return cmd
}

func resetFactorCommand(a *app) *cobra.Command {
	var ch change
	cmd := &cobra.Command{
		Use: "reset USER", Short: "Take the second factor of a user away",
		Long:    "Takes the second factor of a user away, who has lost the device and the recovery\ncodes. The user is signed out everywhere. Only an admin may; make sure who asks.",
		Example: "  debvisor factor reset ada",
		Args:    exactly("USER"), ValidArgsFunction: a.completeNames(factors()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			planned, err := ch.do(a, func(o ...client.Option) error { return c.ResetFactor(ctx, args[0], o...) })
			if err == nil && !planned {
				a.notef("user %s has no second factor any more", clean(args[0]))
			}
			return err
		}),
	}
	ch.flags(cmd)
	return cmd
}
