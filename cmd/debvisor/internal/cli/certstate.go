package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const certificatePoll = 500 * time.Millisecond

func acmeCertificateCommand(a *app) *cobra.Command {
	type row = api.ACMECertificate
	cmd := managedCertificateCommand(a, (*client.Client).RenewACMECertificate, nounOf(api.KindACMECertificate, "ACME certificates",
		column[row]{title: "DNS NAMES", value: func(_ *app, c *row) string { return strings.Join(c.Names, ",") }},
		column[row]{title: "CHALLENGE", value: func(_ *app, c *row) string { return c.ChallengeType() }},
		column[row]{title: "DIRECTORY", wide: true, value: func(_ *app, c *row) string { return c.Directory }}))
	cmd.Aliases = append(cmd.Aliases, "acme")
	cmd.Short = "Manage the panel's certificates from an ACME CA"
	cmd.Long = `Manages trusted certificates for the panel and the API, e.g. from Let's Encrypt.
Declare an acme_certificate in a file and apply it. The leader orders and renews
it, and every node serves it.`
	return cmd
}

func serviceCertificateCommand(a *app) *cobra.Command {
	type row = api.ServiceCertificate
	cmd := managedCertificateCommand(a, (*client.Client).RenewServiceCertificate, nounOf(api.KindServiceCertificate, "service certificates",
		column[row]{title: "DNS NAMES", value: func(_ *app, c *row) string { return strings.Join(c.Names, ",") }},
		column[row]{title: "DIRECTORY", value: func(_ *app, c *row) string { return c.Directory }},
		column[row]{title: "SELECTOR", wide: true, value: func(_ *app, c *row) string { return labelText(c.Nodes) }},
		column[row]{title: "RELOAD", wide: true, value: func(_ *app, c *row) string { return dash(strings.Join(c.Reload, " ")) }}))
	cmd.Short = "Manage certificates for other services on hosts"
	cmd.Long = `Manages certificates from the cluster's CA for other services on the hosts.
Declare a service_certificate in a file and apply it. Each selected node writes
its own key and certificate, rotates them, and runs the reload command.`
	return cmd
}

func managedCertificateCommand[T any](a *app, call func(*client.Client, context.Context, string, ...client.Option) (*T, error),
	n *noun[T]) *cobra.Command {
	n.word = strings.Replace(n.kind.Name, "_certificate", "-cert", 1)
	n.aliases = []string{n.kind.Name, strings.ReplaceAll(n.kind.Name, "_", "-")}
	n.columns = slices.Concat([]column[T]{nameColumn(n.head)}, n.columns, metaColumns(n.head))
	var ch change
	renew := &cobra.Command{Use: "renew NAME", Short: "Replace the key and the certificate now",
		Example: "  debvisor " + n.word + " renew web", Args: exactly("NAME"), ValidArgsFunction: a.completeArgs(n),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			var row *T
			planned, err := ch.do(a, func(o ...client.Option) (err error) {
				row, err = call(c, ctx, args[0], o...)
				return err
			})
			if err != nil || planned {
				return err
			}
			return a.result(row, "renewal requested; see: debvisor %s status %s --wait", n.word, args[0])
		})}
	ch.flags(renew)
	return n.command(a, n.deleteCommand(a, ""), renew, certificateStatusCommand(a, n))
}

func certificateStatusCommand[T any](a *app, n *noun[T]) *cobra.Command {
	var wait bool
	var timeout time.Duration
	cmd := &cobra.Command{Use: "status NAME", Short: "Show the expiry, the next renewal and the last error",
		Example: "  debvisor " + n.word + " status web --wait", Args: exactly("NAME"), ValidArgsFunction: a.completeArgs(n),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			if _, err := n.get(ctx, c, "", args[0], client.ReadOptions{}); err != nil {
				return err
			}
			if !wait {
				timeout = 0
			}
			states, err := awaitCertificateStates(ctx, c, n.kind.Name, args[0], timeout)
			if err != nil {
				return err
			}
			var lines []string
			valid := len(states) > 0
			for _, s := range states {
				lines, valid = append(lines, wrap(clean(s.Summary(a.now())), a.limit(), 2, 0)), valid && s.Status(a.now()) == "valid"
			}
			if err := a.result(items(states), "%s", cmp.Or(strings.Join(lines, "\n"), "no node is selected")); err != nil || !wait || valid {
				return err
			}
			return fmt.Errorf("%s %s is not ready", n.word, args[0])
		})}
	cmd.Flags().DurationVar(&timeout, "timeout", 10*time.Minute, "with --wait, give up after this time")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait for pending renewals, and fail unless all succeed")
	return cmd
}

// awaitCertificateStates polls until no state is pending or the timeout, and returns the last states.
func awaitCertificateStates(ctx context.Context, c *client.Client, kind, name string, limit time.Duration) ([]api.CertificateState, error) {
	for deadline := time.After(limit); ; {
		list, err := client.Resource[api.CertificateState](c, api.KindCertificateState).All(ctx, client.ListOptions{Search: name})
		if err != nil {
			return nil, err
		}
		states := slices.DeleteFunc(list.Items, func(s api.CertificateState) bool { return s.CertificateKind() != kind || s.Certificate != name })
		if !slices.ContainsFunc(states, func(s api.CertificateState) bool { return s.RenewAt.IsZero() }) {
			return states, nil
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-deadline:
			return states, nil
		case <-time.After(certificatePoll):
		}
	}
}
