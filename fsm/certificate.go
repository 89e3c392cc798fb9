package fsm

import (
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

// certificatesTrimMax is how many expired certificates one entry forgets.
const certificatesTrimMax = 100

// RecordCertificate notes a certificate of a node that the CA issued, once, and
// forgets up to 100 that have expired.
var RecordCertificate = transition("certificate.record", Certificates, func(tx *Tx, c api.Certificate) (*api.Certificate, *api.Error) {
	if c.Role != api.CertificateNode {
		return nil, api.Invalid("role", "is %q", c.Role).Allow(api.CertificateNode).On(api.KindCertificate, c.Name)
	}
	if row := Nodes.Get(tx, c.Node); row == nil || row.ID != c.Subject {
		return nil, api.Invalid("subject", "is not the ID of node %q", c.Node).On(api.KindCertificate, c.Name)
	}
	if have := Certificates.Get(tx, c.Name); have != nil {
		return have, nil // whoever noted it before knew as much
	}
	c.RevokedAt, c.Reason = time.Time{}, ""
	return addCertificate(tx, c)
}).forAgents()

// LogCertificate records a certificate of any other role than node and user, once. The form of its subject keeps it apart
// from theirs, so the record grants nothing.
var LogCertificate = transition("certificate.log", Certificates, func(tx *Tx, c api.Certificate) (*api.Certificate, *api.Error) {
	if c.Authenticates() || c.Role == api.CertificateUploaded {
		return nil, api.Invalid("role", "is %q", c.Role).Allow("any role except node and user").On(api.KindCertificate, c.Name)
	}
	if !strings.HasPrefix(c.Subject, c.Role+"/") {
		return nil, api.Invalid("subject", "does not begin with the role").Allow("ROLE/NAME").On(api.KindCertificate, c.Name)
	}
	if have := Certificates.Get(tx, c.Name); have != nil {
		return have, nil
	}
	return addCertificate(tx, api.Certificate{Meta: api.Meta{Name: c.Name}, Role: c.Role, Subject: c.Subject, Node: c.Node,
		KeyHash: c.KeyHash, NotAfter: c.NotAfter, By: tx.By, Names: c.Names})
}).forAgents().from(VersionCertificateLog)

func addCertificate(tx *Tx, c api.Certificate) (*api.Certificate, *api.Error) {
	if err := c.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindCertificate, c.Name)
	}
	var expired []string
	for have := range Certificates.Ordered(tx, "not_after") {
		if !have.NotAfter.Before(tx.Time) || len(expired) == certificatesTrimMax {
			break
		}
		if have.Role == api.CertificateUploaded {
			continue // the nodes serve it until it is replaced or deleted
		}
		if tx.ClusterVersion() >= 2 && have.Role == api.CertificateNode && newestOfNode(tx, have) {
			continue // it tells which key may renew the certificate of a node that was off for long
		}
		expired = append(expired, have.Name)
	}
	for _, name := range expired {
		Certificates.delete(tx, name)
	}
	if Certificates.Len(tx) >= api.CertificatesMax {
		return nil, api.Errorf(api.CodeLimit, "%d certificates have not expired", api.CertificatesMax).Do("wait until some have; look at who asks for so many")
	}
	return Certificates.put(tx, c), nil
}

// CertificateIssue is the body of certificate.issue.
type CertificateIssue struct {
	Serial   string    `json:"serial"`
	User     string    `json:"user"`
	KeyHash  string    `json:"key_hash"`
	NotAfter time.Time `json:"not_after"`
}

// IssueCertificate makes a certificate of a user count. The CA has signed it
// before; nobody gets it unless this is accepted.
var IssueCertificate = transition("certificate.issue", Certificates, func(tx *Tx, in CertificateIssue) (*api.Certificate, *api.Error) {
	user := Users.Get(tx, in.User)
	switch left := in.NotAfter.Sub(tx.Time); {
	case user == nil:
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindUser, in.User)
	case user.Disabled:
		return nil, api.Errorf(api.CodeForbidden, "is disabled").On(api.KindUser, in.User).Do("enable the user first")
	case user.Service:
		return nil, wantNoService(user)
	case Certificates.Get(tx, in.Serial) != nil:
		return nil, api.Errorf(api.CodeConflict, "exists already").On(api.KindCertificate, in.Serial)
	case len(in.KeyHash) != 64:
		return nil, api.Invalid("key_hash", "has %d characters", len(in.KeyHash)).Allow("64 hexadecimal digits").On(api.KindCertificate, in.Serial)
	case left <= 0 || left > api.UserCertificateLifeMax+time.Minute:
		return nil, api.Invalid("not_after", "is %v away", left.Round(time.Second)).Allow("up to %v", api.UserCertificateLifeMax).On(api.KindCertificate, in.Serial)
	}
	good := 0
	for c := range Certificates.By(tx, "subject", in.User) {
		if c.Role == api.CertificateUser && c.Good(tx.Time) {
			good++
		}
	}
	if good >= api.CertificatesPerUserMax {
		return nil, api.Errorf(api.CodeLimit, "has %d certificates that are good", good).On(api.KindUser, in.User).
			Allow("at most %d", api.CertificatesPerUserMax).Do("revoke those that are not used any more")
	}
	return addCertificate(tx, api.Certificate{Meta: api.Meta{Name: in.Serial}, Role: api.CertificateUser, Subject: in.User, KeyHash: in.KeyHash, NotAfter: in.NotAfter, By: tx.By})
}).forUsers()

// CertificateRevoke is the body of certificate.revoke.
type CertificateRevoke struct {
	Name   string `json:"name"`
	Reason string `json:"reason,omitzero"`
}

// RevokeCertificate makes a certificate prove nothing from then on. That which
// a node has now is refused: the node would be cut off, and could not ask for
// another one.
var RevokeCertificate = transition("certificate.revoke", Certificates, func(tx *Tx, in CertificateRevoke) (*api.Certificate, *api.Error) {
	have := Certificates.Get(tx, in.Name)
	switch {
	case have == nil:
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindCertificate, in.Name)
	case !have.RevokedAt.IsZero():
		return have, nil
	case !have.Authenticates() && have.Role != api.CertificateReplaced:
		return nil, api.Errorf(api.CodeConflict, "has the role %s, and its verifiers do not check for revocation", have.Role).
			On(api.KindCertificate, in.Name).Allow("certificates of nodes and users")
	case have.Role == api.CertificateNode && newestOfNode(tx, have):
		return nil, api.Errorf(api.CodeConflict, "is the one that node %s has now", have.Node).On(api.KindCertificate, in.Name).
			Do("renew it first: debvisor node renew %s", have.Node)
	}
	c := *have
	c.RevokedAt, c.Reason = tx.Time, in.Reason
	if err := c.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindCertificate, in.Name)
	}
	return Certificates.put(tx, c), nil
}).forUsers()

// newestOfNode reports whether a node that is a member has got none since.
func newestOfNode(tx *Tx, c *api.Certificate) bool {
	for other := range Certificates.By(tx, "subject", c.Subject) {
		if other.Role == c.Role && other.Created > c.Created {
			return false
		}
	}
	for range Nodes.By(tx, "id_of", c.Subject) {
		return true
	}
	return false
}

// revokeCertificates revokes what a user can still prove to be with.
func revokeCertificates(tx *Tx, user, reason string) {
	for _, c := range userCertificates(tx, user) {
		if c.RevokedAt.IsZero() {
			c.RevokedAt, c.Reason = tx.Time, reason
			Certificates.put(tx, c)
		}
	}
}

// touchCertificates gives the certificates of a user a new revision: what was
// allowed before is asked about again.
func touchCertificates(tx *Tx, user string) {
	for _, c := range userCertificates(tx, user) {
		Certificates.put(tx, c)
	}
}

func userCertificates(tx *Tx, user string) []api.Certificate {
	var out []api.Certificate
	for c := range Certificates.By(tx, "subject", user) {
		if c.Role == api.CertificateUser {
			out = append(out, *c)
		}
	}
	slices.SortFunc(out, func(a, b api.Certificate) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// checkRenew is the rule of tasks that give a node another certificate.
func checkRenew(_ *Tx, t *api.Task) *api.Error {
	args, err := taskArgs[api.RenewArgs](t)
	if err == nil && args.Node != t.Object {
		err = api.Invalid("node", "is %q", args.Node).Allow("%s, which the task is about", t.Object)
	}
	return err
}
