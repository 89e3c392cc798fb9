package cli

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func notificationsCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use: "notifications", Short: "List your notifications and mark them as read",
		Long: `Notifications report on your tasks, VMs whose host failed, nodes, pools that are
filling up, your permissions, and expiring keys and certificates.`,
		Example: "  debvisor notifications list\n  debvisor notifications list --watch\n  debvisor notifications read",
	}
	cmd.AddCommand(listNoticesCommand(a), readNoticesCommand(a))
	return cmd
}

func listNoticesCommand(a *app) *cobra.Command {
	var watch bool
	var limit int
	cmd := &cobra.Command{
		Use: "list", Short: "List your notifications, newest first",
		Long:    "Lists your notifications, newest first. An asterisk marks unread ones.",
		Example: "  debvisor notifications list --limit 10\n  debvisor notifications list --watch -o json",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 0 || limit > api.NoticesPerCaller {
				return usage(cmd, "--limit %d is out of range (allowed: 1 to %d)", limit, api.NoticesPerCaller)
			}
			return a.with(func(ctx context.Context, c *client.Client, _ []string) error {
				shown := cmp.Or(limit, api.NoticesShown)
				got, err := c.Notices(ctx, client.ReadOptions{}, min(shown+1, api.NoticesPerCaller))
				if err != nil {
					return err
				}
				if len(got.Items) > shown {
					got.Items = got.Items[:shown]
					if !watch {
						defer a.notef("only the newest %d notifications are shown; see more with --limit", shown)
					}
				}
				if !watch {
					return a.showNotices(got)
				}
				return ignoreEnd(ctx, a.followNotices(ctx, c, got))
			})(cmd, args)
		},
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "list oldest first, and show new notifications until Ctrl-C")
	cmd.Flags().IntVar(&limit, "limit", 0, fmt.Sprintf("show at most N notifications (default %d)", api.NoticesShown))
	return cmd
}

func (a *app) showNotices(n *api.Notices) error {
	if a.structured() {
		return a.emit(n)
	}
	t := table{titles: []string{"", "AGE", "MESSAGE"}, keep: []bool{true, true}, wrap: true}
	for i := range n.Items {
		t.rows = append(t.rows, []string{noticeMark(&n.Items[i]), age(a.now(), n.Items[i].Time), noticeText(&n.Items[i])})
	}
	a.printf("%s%d unread\n", t.render(a.limit()), n.Unread)
	return nil
}

func noticeMark(n *api.Notice) string {
	if n.Unread {
		return "*"
	}
	return ""
}

// noticeText is what happened, and where somebody should act what to do.
func noticeText(n *api.Notice) string { return withNext(n.Text, n.Next) }

// withNext is a text, and what to do about it.
func withNext(text, next string) string {
	if next == "" {
		return text
	}
	return text + "; " + next
}

// followNotices shows each notice once, the oldest first.
func (a *app) followNotices(ctx context.Context, c *client.Client, got *api.Notices) error {
	seen := map[string]bool{}
	for {
		shown := map[string]bool{}
		for i := len(got.Items) - 1; i >= 0; i-- {
			n := &got.Items[i]
			id := fmt.Sprint(n.Index, n.Time, n.Text)
			if shown[id] = true; seen[id] {
				continue
			}
			if a.structured() {
				if err := a.emitLine(n); err != nil {
					return err
				}
				continue
			}
			a.say(4, n.Time.Local().Format(timeLayout)+"  "+noticeText(n))
		}
		seen = shown
		next, err := c.Notices(ctx, client.ReadOptions{Index: got.Index}, api.NoticesPerCaller)
		if err != nil {
			return err
		}
		got = next
	}
}

func readNoticesCommand(a *app) *cobra.Command {
	var through uint64
	ch := change{personal: true}
	cmd := &cobra.Command{
		Use: "read", Short: "Mark your notifications as read",
		Example: "  debvisor notifications read\n  debvisor notifications read --through 1200",
		Args:    exactly(),
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			if through == 0 {
				got, err := c.Notices(ctx, client.ReadOptions{}, 1)
				if err != nil {
					return err
				}
				through = got.Index
			}
			planned, err := ch.do(a, func(o ...client.Option) error { return c.ReadNotices(ctx, through, o...) })
			if err == nil && !planned {
				a.notef("your notifications are marked as read")
			}
			return err
		}),
	}
	ch.flags(cmd)
	cmd.Flags().Uint64Var(&through, "through", 0, "mark notifications as read up to this index (default: all)")
	return cmd
}
