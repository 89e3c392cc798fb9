package notify

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/url"
	"strconv"

	"github.com/wneessen/go-mail"

	"github.com/debvisor/debvisor/api"
)

func (s Sender) mail(ctx context.Context, r *api.Receiver, to *url.URL, password string, m Message) error {
	implicit, security := to.Scheme == "smtps", &tls.Config{ServerName: to.Hostname(), MinVersion: tls.VersionTLS12, RootCAs: s.Roots}
	port, _ := strconv.Atoi(cmp.Or(to.Port(), map[bool]string{true: "465", false: "587"}[implicit]))
	options := []mail.Option{mail.WithPort(port), mail.WithTimeout(Timeout), mail.WithTLSConfig(security),
		mail.WithDialContextFunc(func(dial context.Context, network, address string) (net.Conn, error) {
			conn, err := s.Dial(dial, network, address)
			if err != nil {
				return nil, err
			}
			context.AfterFunc(ctx, func() { _ = conn.Close() })
			if implicit {
				return tls.Client(conn, security), nil
			}
			return conn, nil
		})}
	if implicit {
		options = append(options, mail.WithSSL())
	} else if r.Plaintext {
		options = append(options, mail.WithTLSPolicy(mail.NoTLS))
	}
	if r.User != "" {
		options = append(options, mail.WithSMTPAuth(mail.SMTPAuthAutoDiscover), mail.WithUsername(r.User), mail.WithPassword(password))
	}
	client, err := mail.NewClient(to.Hostname(), options...)
	letter := mail.NewMsg()
	if err = errors.Join(err, letter.From(r.From), letter.To(r.To...)); err != nil {
		return api.Invalid("url", "the URL or an email address is invalid: %v", err)
	}
	letter.Subject(m.Title())
	letter.SetMessageIDWithValue(m.ID + "@debvisor.invalid")
	letter.SetGenHeader("Auto-Submitted", "auto-generated")
	letter.SetBodyString(mail.TypeTextPlain, m.Text())
	if err := client.DialAndSendWithContext(ctx, letter); err != nil {
		return unreachable(err)
	}
	return nil
}
