package httpd

import (
	"context"
	"encoding/pem"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

const signTimeout = 10 * time.Second // for the CA to sign

// SignedCertificate is one that the CA signed for a user. It counts from the
// moment at which the cluster has recorded it.
type SignedCertificate struct {
	DER     []byte
	Serial  string
	KeyHash string
}

type certificateBody struct {
	Request     string `json:"request" maxLength:"8192" doc:"PEM certificate request (PKCS #10) with an ECDSA P-256 key; only the key is used"`
	LifeSeconds int64  `json:"life_seconds,omitempty" minimum:"60" maximum:"7776000" doc:"TTL in seconds; default: 7 days"`
}

type revokeBody struct {
	Reason string `json:"reason,omitempty" maxLength:"1024"`
}

func (s *Server) registerCertificates() error {
	right := func(v authz.Verb, scope authz.Scope) authz.Right {
		return authz.Right{Verb: v, Kind: api.KindCertificate, Scope: scope}
	}
	return errors.Join(
		handle(s, route{method: http.MethodPost, path: "/v1/nodes/{name}/renew", right: authz.Right{Verb: authz.Update, Kind: api.KindNode, Scope: authz.ScopeCluster}, change: true,
			answer: api.Action{}, summary: "Renew a node's certificate now",
			about: "Nodes renew their certificates automatically. Use this if the key may be compromised."},
			func(x *exchange, in *namedInput) error {
				return x.submitTask(in.Plan, api.TaskRenew, api.KindNode, in.Name, api.RenewArgs{Node: in.Name})
			}),
		handle(s, route{method: http.MethodPost, path: "/v1/certificate", right: right(authz.Create, authz.ScopeSelf), change: true,
			body: certificateBody{}, bytes: CertificateBytesMax, answer: api.IssuedCertificate{}, status: http.StatusCreated,
			summary: "Create a client certificate for the current user",
			about:   "The user can then authenticate with the certificate instead of signing in."}, (*exchange).ownCertificate),
		handle(s, route{method: http.MethodPost, path: "/v1/users/{name}/certificate", right: right(authz.Create, authz.ScopeCluster), change: true,
			body: certificateBody{}, bytes: CertificateBytesMax, answer: api.IssuedCertificate{}, status: http.StatusCreated,
			summary: "Create a client certificate for a user", about: "Anyone who holds its private key has the user's permissions."}, (*exchange).
			makeCertificate),
		handle(s, route{method: http.MethodPost, path: "/v1/certificates/{name}/revoke", right: right(authz.Delete, authz.ScopeCluster), change: true,
			body: revokeBody{}, bytes: VerbBytesMax, answer: api.Certificate{}, summary: "Revoke a certificate",
			about: "The certificate can no longer make changes once this returns. Its streams close within a second."}, (*exchange).
			revokeCertificate))
}

// CertificateBytesMax bounds the body of a request for a certificate.
const CertificateBytesMax = 16 << 10

// certified takes the certificate with which a program opened the connection.
// known is false where there is none of a user. What a browser sends counts for
// nothing: it shows a certificate to whichever page asks for it.
func (x *exchange) certified() (known bool, refused error) {
	if x.r.TLS == nil || x.s.cfg.ClientCertificate == nil {
		return false, nil
	}
	serial, name, ok := x.s.cfg.ClientCertificate(x.r.TLS)
	if !ok {
		return false, nil
	}
	if len(x.r.Header.Values("Sec-Fetch-Site")) > 0 || len(x.r.Header.Values("Origin")) > 0 || len(x.r.Header.Values("Sec-Fetch-Mode")) > 0 {
		return true, api.Errorf(api.CodeUnauthenticated, "client certificates are not accepted from browsers").Do("sign in")
	}
	x.doubtful = true
	view := x.s.cfg.Cluster.State().Read()
	c := fsm.Certificates.Get(view, serial)
	if c == nil {
		return true, x.unknownCredential()
	}
	if c.Subject != name {
		return true, badCertificate(serial)
	}
	x.who, refused = x.principalOfCertificate(view, c)
	return true, refused
}

func badCertificate(serial string) *api.Error {
	return api.Errorf(api.CodeUnauthenticated, "the certificate is revoked or expired, or its user may not sign in").
		On(api.KindCertificate, serial).
		Do("create a new one[[: %s]]", cmdline.New("certificate create --out FILE"))
}

// principalOfCertificate is the user of a certificate that is good now and here.
func (x *exchange) principalOfCertificate(view *fsm.View, c *api.Certificate) (principal, error) {
	user := fsm.Users.Get(view, c.Subject)
	if c.Role != api.CertificateUser || !c.Good(x.now()) || user == nil || user.Disabled {
		return principal{}, badCertificate(c.Name)
	}
	if err := x.checkSignIn(view, user); err != nil {
		return principal{}, err
	}
	if len(user.Addresses) > 0 && !within(x.peer(), user.Addresses) {
		return principal{}, api.Errorf(api.CodeForbidden, "the user may not connect from this address").On(api.KindUser, user.Name)
	}
	if fsm.FactorRequired(view, user) && fsm.FactorOf(view, user.Name) == nil {
		return principal{}, mustEnrol()
	}
	return principal{name: user.Name, by: fsm.UserPrincipal(user.Name), roles: user.Roles, tenants: user.Tenants,
		auth: fsm.Auth{Certificate: c.Name, Revision: c.Modified}}, nil
}

func (x *exchange) ownCertificate(in *WriteOptions) error {
	if x.who.auth.Key != "" {
		return api.Errorf(api.CodeInvalid, "this requires a user, but the request used an API key").
			Do("sign in first[[: %s]]", cmdline.New("login"))
	}
	return x.issueCertificate(in.Plan, x.who.name)
}

// makeCertificate is for administrators: who can have a certificate of an admin
// can be that admin.
func (x *exchange) makeCertificate(in *namedInput) error {
	if err := x.onlyAdmins(authz.Create, api.KindCertificate); err != nil {
		return err
	}
	return x.issueCertificate(in.Plan, in.Name)
}

func (x *exchange) issueCertificate(plan bool, user string) error {
	var body certificateBody
	if err := x.decode(&body); err != nil {
		return err
	}
	block, rest := pem.Decode([]byte(body.Request))
	if block == nil || block.Type != "CERTIFICATE REQUEST" || strings.TrimSpace(string(rest)) != "" {
		return api.Invalid("request", "is not a certificate request").Allow("one CERTIFICATE REQUEST block in PEM format")
	}
	life := api.UserCertificateLife
	if body.LifeSeconds != 0 {
		life = time.Duration(body.LifeSeconds) * time.Second
	}
	if body.LifeSeconds < 0 || life < api.UserCertificateLifeMin || life > api.UserCertificateLifeMax {
		return api.Invalid("life_seconds", "invalid value %d", body.LifeSeconds).Allow("%d to %d", int64(api.UserCertificateLifeMin/time.Second),
			int64(api.UserCertificateLifeMax/time.Second))
	}
	if x.s.cfg.SignCertificate == nil {
		return api.Errorf(api.CodeUnavailable, "this node cannot issue certificates")
	}
	ctx, cancel := context.WithTimeout(x.ctx(), signTimeout)
	defer cancel()
	until := x.now().Add(life).UTC().Truncate(time.Second)
	signed, err := x.s.cfg.SignCertificate(ctx, user, block.Bytes, until)
	if err != nil {
		return err
	}
	entry := fsm.IssueCertificate.Entry(fsm.CertificateIssue{Serial: signed.Serial, User: user, KeyHash: signed.KeyHash, NotAfter: until})
	entry.RequestID = x.requestID + "/" + signed.Serial[:8] // each attempt makes another one
	return x.change(plan, entry, func(fsm.Outcome) error {
		return x.answer(http.StatusCreated, api.IssuedCertificate{Name: signed.Serial, User: user, NotAfter: until,
			Certificate: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed.DER}))})
	})
}

func (x *exchange) revokeCertificate(in *namedInput) error {
	var body revokeBody
	if err := x.decodeOptional(&body); err != nil {
		return err
	}
	return x.change(in.Plan, fsm.RevokeCertificate.Entry(fsm.CertificateRevoke{Name: in.Name, Reason: body.Reason}), func(out fsm.Outcome) error {
		return x.answer(http.StatusOK, fsm.Certificates.Get(x.s.cfg.Cluster.State().Read(), out.Key))
	})
}
