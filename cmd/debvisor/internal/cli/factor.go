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
	n := nounOf[api.Factor](api.KindFactor, "MFA enrollments")
	n.word, n.aliases = "mfa", []string{api.KindFactor}
	n.columns = slices.Concat([]column[api.Factor]{{title: "USER", value: func(_ *app, f *api.Factor) string { return f.Name }},
		{title: "STATE", keep: true, value: func(_ *app, f *api.Factor) string { return factorState(f) }},
		{title: "LAST USED", keep: true, value: func(a *app, f *api.Factor) string { return age(a.now(), f.UsedAt) }},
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
	cmd.Short = "Manage multi-factor authentication (MFA, TOTP)"
	cmd.Long = `Manages multi-factor authentication (MFA, 2FA): six-digit TOTP codes from an
authenticator app, which change every 30 seconds, and recovery codes for a lost
device. enable, confirm, codes and disable apply to your own account and require
"debvisor login".`
	return cmd
}

func enableFactorCommand(a *app) *cobra.Command {
	var file string
	ch := change{personal: true}
	cmd := &cobra.Command{
		Use: "enable", Short: "Enable MFA (TOTP) for your account",
		Long: `Creates a TOTP secret for your authenticator app, shows it once, and prompts for
a code from the app. After that, signing in requires a code. Without a terminal,
submit the code within 15 minutes with "debvisor mfa confirm".`,
		Example: "  debvisor mfa enable\n  debvisor mfa enable --password-file ada.password -o json",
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
				a.notef("to finish enabling MFA, confirm a code: debvisor mfa confirm --code-file -")
				return nil
			}
			code, err := a.secret("code from your authenticator app", "", false)
			if err != nil {
				return err
			}
			codes, err := c.ConfirmFactor(ctx, code)
			if err != nil {
				return err
			}
			return a.showCodes(codes, "MFA is enabled, and your other sessions were signed out")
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
	a.notef("add this secret to your authenticator app; it is shown only once:")
	a.printf("%s\n%s\n", made.Secret, made.URL)
	return nil
}

// showCodes shows recovery codes, once.
func (a *app) showCodes(codes *api.RecoveryCodes, became string) error {
	if a.structured() {
		return a.emit(codes)
	}
	a.notef("%s; save these recovery codes, each of which can be used once instead of a TOTP code:", became)
	a.printf("%s\n", strings.Join(codes.Codes, "\n"))
	return nil
}

func confirmFactorCommand(a *app) *cobra.Command {
	return a.codesCommand(&cobra.Command{
		Use: "confirm", Short: "Finish enabling MFA with a first TOTP code",
		Long: "Confirms the TOTP secret from \"debvisor mfa enable\" with a code. After that,\nsigning in requires a code. Your " +
			"other sessions are signed out.",
		Example: "  debvisor mfa confirm\n  debvisor mfa confirm --code-file code",
	}, "MFA is enabled, and your other sessions were signed out", (*client.Client).ConfirmFactor)
}

func factorCodesCommand(a *app) *cobra.Command {
	return a.codesCommand(&cobra.Command{
		Use: "codes", Short: "Replace your recovery codes",
		Long:    "Creates new recovery codes and shows them once. The old ones stop working.\nRequires an MFA code.",
		Example: "  debvisor mfa codes\n  debvisor mfa codes --code-file code -o json",
	}, "your recovery codes were replaced", (*client.Client).RenewCodes)
}

// codesCommand is a command that takes a code and shows recovery codes.
func (a *app) codesCommand(cmd *cobra.Command, became string, do func(*client.Client, context.Context, string, ...client.Option) (*api.RecoveryCodes, error)) *cobra.Command {
	var file string
	ch := change{personal: true}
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
	cmd.Flags().StringVar(&file, "code-file", "", "file with an MFA code, or - for standard input")
	return cmd
}

func disableFactorCommand(a *app) *cobra.Command {
	var file, codeFile string
	ch := change{personal: true}
	cmd := &cobra.Command{
		Use: "disable", Short: "Disable MFA for your account",
		Long: "Disables MFA for your account and signs out your other sessions. Requires your\npassword and an MFA code. If you " +
			"have lost either, ask an administrator to run\n\"debvisor mfa reset\".",
		Example: "  debvisor mfa disable\n  debvisor mfa disable --password-file ada.password --code-file code",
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
				a.notef("MFA is disabled")
			}
			return err
		}),
	}
	ch.flags(cmd)
	cmd.Flags().StringVar(&file, "password-file", "", "file with your password")
	cmd.Flags().StringVar(&codeFile, "code-file", "", "file with an MFA code, or - for standard input")
	return cmd
}

func resetFactorCommand(a *app) *cobra.Command {
	ch := change{personal: true}
	cmd := &cobra.Command{
		Use: "reset USER", Short: "Reset a user's MFA after a lost device",
		Long: "Removes MFA from a user who has lost both the device and the recovery codes, and\nsigns the user out everywhere. " +
			"Requires the admin role. Verify the identity of\nthe user first.",
		Example: "  debvisor mfa reset ada",
		Args:    exactly("USER"), ValidArgsFunction: a.completeNames(factors()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			planned, err := ch.do(a, func(o ...client.Option) error { return c.ResetFactor(ctx, args[0], o...) })
			if err == nil && !planned {
				a.notef("MFA was reset for user %s", clean(args[0]))
			}
			return err
		}),
	}
	ch.flags(cmd)
	return cmd
}
