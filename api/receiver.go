package api

import (
	"net/url"
	"slices"
	"time"
)

// KindReceiver is the kind of Receiver.
const KindReceiver = "receiver"

// TaskReceiverTest sends a test message to a receiver.
const TaskReceiverTest = "receiver.test"

var receiverKind = describe[Receiver](alertingKind(KindReceiver, "receivers"),
	TaskVerb{Name: TaskReceiverTest, Text: "the test message", Kind: KindReceiver, At: TaskAtLeader, Attempts: 1, Deadline: 5 * time.Minute})

// Types of receivers.
const (
	ReceiverWebhook      = "webhook"
	ReceiverSlack        = "slack"
	ReceiverTeams        = "teams"
	ReceiverNtfy         = "ntfy"
	ReceiverPagerDuty    = "pagerduty"
	ReceiverAlertmanager = "alertmanager"
	ReceiverMail         = "mail"
	ReceiverPlugin       = "plugin"
)

// MailRecipientsMax is the number of addresses of one receiver.
const MailRecipientsMax = 32

// Receiver is a destination for alerts. Its secrets belong to the default tenant.
type Receiver struct {
	Meta
	Description string `json:"description,omitzero"`
	Type        string `json:"type"`                            // webhook, slack, teams, ntfy, pagerduty, alertmanager, mail or plugin
	Plugin      string `json:"plugin,omitzero" refers:"plugin"` // delivers the messages of type plugin
	// For mail: smtp://HOST:PORT (STARTTLS) or smtps://HOST:PORT. Optional for pagerduty.
	URL       string `json:"url,omitzero" hide:"path"`
	URLSecret string `json:"url_secret,omitzero" hcl:"secret"` // secret that holds the URL, instead of url
	// Signing key of a webhook, routing key of pagerduty, password of user, or else a bearer token.
	Secret    string        `json:"secret,omitzero" hcl:"secret"`
	User      string        `json:"user,omitzero" private:"personal"` // for SMTP or HTTP basic authentication
	From      string        `json:"from,omitzero"`                    // mail address
	To        []string      `json:"to,omitzero"`                      // mail addresses
	Plaintext bool          `json:"plaintext,omitzero"`               // mail without TLS, e.g. to a local relay
	Heartbeat time.Duration `json:"heartbeat_ns,omitzero"`            // a webhook is also called this often while the cluster has a leader
}

// Secrets are the keys of the secrets that the receiver uses.
func (r *Receiver) Secrets() (keys []string) {
	for _, name := range []string{r.URLSecret, r.Secret} {
		if name != "" {
			keys = append(keys, Key(DefaultTenant, name))
		}
	}
	return slices.Compact(keys)
}

var mailAddress = lazyRegexp(`^[^\s@<>",;]{1,64}@[A-Za-z0-9.-]{1,253}$`)

// Validate implements Object.
func (r *Receiver) Validate() error { return r.validateWith(problems{}) }

func (r *Receiver) validateWith(p problems) error {
	r.check(&p, false)
	checkDescription(&p, r.Description)
	checkOneOf(&p, "type", r.Type, ReceiverWebhook, ReceiverSlack, ReceiverTeams, ReceiverNtfy, ReceiverPagerDuty, ReceiverAlertmanager,
		ReceiverMail, ReceiverPlugin)
	checkText(&p, "user", r.User, LabelValueLengthMax)
	for _, s := range [][2]string{{"url_secret", r.URLSecret}, {"secret", r.Secret}} {
		if s[1] != "" && p.checkSecret(s[0], s[1]) != nil { // never shown: it may be the value itself
			_ = p.add(s[0], "is not the name of a secret of the cluster").Do("store the value first: debvisor secret put NAME")
		}
	}
	switch n := countTrue(r.URL != "", r.URLSecret != ""); {
	case r.Type == ReceiverPlugin:
		if p.addErr(CheckName("plugin", r.Plugin)); n > 0 || r.Secret != "" || r.User != "" {
			_ = p.add("url", "url, user and secret do not apply to a plugin").Allow("the plugin's settings")
		}
	case r.Plugin != "":
		_ = p.add("plugin", "is only for type plugin")
	case n > 1 || n == 0 && r.Type != ReceiverPagerDuty:
		_ = p.add("url", "a receiver needs exactly one of url and url_secret")
	case r.URL != "" && (r.Type == ReceiverSlack || r.Type == ReceiverTeams):
		_ = p.add("url", "is a credential for %s, and would be stored in clear", r.Type).Allow(`url_secret = secret("NAME")`)
	case r.URL != "":
		p.addErr(r.CheckURL(r.URL))
	}
	if r.Secret == "" && (r.Type == ReceiverPagerDuty || r.User != "") {
		_ = p.add("secret", "is missing").Allow("the secret with the routing key or the password")
	}
	if checkSpan(&p, "heartbeat_ns", r.Heartbeat, 10*time.Second, 24*time.Hour); r.Heartbeat != 0 && r.Type != ReceiverWebhook {
		_ = p.add("heartbeat_ns", "is only for type webhook")
	}
	r.checkMail(&p)
	return p.err()
}

func (r *Receiver) checkMail(p *problems) {
	switch {
	case r.Type != ReceiverMail:
		if r.From != "" || len(r.To) > 0 || r.Plaintext {
			_ = p.add("to", "from, to and plaintext are only for type mail")
		}
		return
	case len(r.To) == 0 || len(r.To) > MailRecipientsMax:
		_ = p.add("to", "has %d addresses", len(r.To)).Allow("1 to %d", MailRecipientsMax)
		return
	case r.Plaintext && r.User != "":
		_ = p.add("plaintext", "would send the password in clear").Allow("TLS, or no user")
	}
	for i, address := range append([]string{r.From}, r.To...) {
		if !mailAddress().MatchString(address) || CleanText(address, TextLengthMax) != address {
			_ = p.add([]string{"from", "to"}[min(i, 1)], "has %q", CleanText(address, NameLengthMax)).Allow("an address, e.g. ops@example.net")
		}
	}
}

// CheckURL checks the receiver's URL. The error never contains it.
func (r *Receiver) CheckURL(text string) *Error {
	schemes, example := []string{"https", "http"}, "https://alerts.example.net/path"
	if r.Type == ReceiverMail {
		schemes, example = []string{"smtp", "smtps"}, "smtp://mail.example.net:587"
	}
	field := map[bool]string{true: "url", false: "url_secret"}[r.URLSecret == ""]
	u, err := url.Parse(text)
	switch {
	case err != nil || len(text) > 2*TextLengthMax || !slices.Contains(schemes, u.Scheme) || u.Hostname() == "":
		return Invalid(field, "is not a valid URL for type %s", CleanText(r.Type, NameLengthMax)).Allow("e.g. %s", example)
	case u.User != nil:
		return Invalid(field, "contains a user name").Allow("user and secret")
	}
	return nil
}

// ReceiverFailure exists while messages to a receiver fail. Its name is the receiver's.
type ReceiverFailure struct {
	Meta
	Error string `json:"error"`
	Next  string `json:"next,omitzero" since:"6"` // the next step that the error names
}

// Validate implements Object.
func (f *ReceiverFailure) Validate() error { return nil }

// ReceiverSuccess is written when a receiver accepts a message. Its name is the receiver's.
type ReceiverSuccess struct {
	Meta
	Revision uint64 `json:"revision"` // of the receiver when the message was sent
}

// Validate implements Object.
func (*ReceiverSuccess) Validate() error { return nil }
