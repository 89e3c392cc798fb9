package vcenter

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/vmware/govmomi/fault"
	"github.com/vmware/govmomi/session"
	"github.com/vmware/govmomi/vim25"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/client/vsphere"
)

func (s *server) Login(in vsphere.Login, _ *vsphere.None) error {
	return explain("connect to vSphere", s.login(in))
}

func (s *server) login(in vsphere.Login) error {
	if in.Protocol != vsphere.Protocol {
		return api.Errorf(api.CodeConflict, "debvisor-vsphere belongs to another release").Do("install both programs from the same release")
	}
	endpoint, err := parseServer(in.Server)
	if err != nil {
		return err
	}
	s.dialer, err = newDialer(addressOf(endpoint), in)
	if err != nil {
		return err
	}
	transport := soap.NewClient(endpoint, false)
	transport.UserAgent = "debvisor-vsphere"
	transport.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	transport.DefaultTransport().Proxy = nil // a proxied connection would bypass the dialer
	transport.DefaultTransport().DialTLSContext = s.dialer.dial
	ctx, cancel := context.WithTimeout(s.ctx, callTimeout)
	defer cancel()
	s.client, err = vim25.NewClient(ctx, transport)
	if err != nil {
		return err
	}
	s.user = url.UserPassword(in.User, in.Password)
	_, err = s.session(ctx)
	return err
}

// parseServer never quotes the text, which may contain a password.
func parseServer(text string) (*url.URL, error) {
	if strings.Contains(text, "@") {
		return nil, api.Invalid("--server", "must not contain a user or a password").Do("use --user and --password-file")
	}
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "https" || u.Hostname() == "" {
		return nil, api.Invalid("--server", "is not a valid address").Allow("HOST, HOST:PORT or an https URL")
	}
	return &url.URL{Scheme: u.Scheme, Host: u.Host, Path: vim25.Path}, nil
}

func addressOf(u *url.URL) string { return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443")) }

// session returns the key of a valid session. It logs in again after an idle timeout, or a restart of vCenter.
func (s *server) session(ctx context.Context) (string, error) {
	s.loggingIn.Lock()
	defer s.loggingIn.Unlock()
	sessions := session.NewManager(s.client)
	current, err := sessions.UserSession(ctx)
	if err != nil || current != nil {
		return s.sessionKey, err
	}
	if s.user == nil {
		return "", api.Errorf(api.CodeForbidden, "vSphere no longer accepts the password").Do("repeat the command with the new one")
	}
	err = sessions.Login(ctx, s.user)
	if err != nil {
		if fault.Is(err, &types.InvalidLogin{}) {
			s.user = nil // further attempts would lock the account
		}
		return "", err
	}
	current, err = sessions.UserSession(ctx)
	if current != nil {
		s.sessionKey = current.Key
	}
	return s.sessionKey, err
}
