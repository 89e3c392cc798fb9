package api

// AccessClass says what the built-in roles may do with a kind. The zero value is for admins
// alone. A rule that allows all kinds ("*") includes only those with AuditorsRead.
type AccessClass uint8

// The parts of an access class.
const (
	OperatorsRead AccessClass = 1 << iota
	OperatorsWrite
	DevelopersRead
	DevelopersWrite
	ViewersRead
	AuditorsRead
	// CustomRolesWrite lets a custom role grant changes. Omit it if changing the kind could make somebody an admin.
	CustomRolesWrite
)

// The usual access classes.
const (
	// AccessAdmin is for admins alone.
	AccessAdmin AccessClass = 0
	// AccessCredential is for keys and sessions, which only auditors and admins see.
	AccessCredential = AuditorsRead | CustomRolesWrite
	// AccessPublic is read by every role and changed only by admins.
	AccessPublic = OperatorsRead | DevelopersRead | ViewersRead | AuditorsRead
	// AccessSetting is read by every role, and changed by admins and custom roles.
	AccessSetting = AccessPublic | CustomRolesWrite
	// AccessInfrastructure is also changed by operators.
	AccessInfrastructure = AccessSetting | OperatorsWrite
	// AccessWorkload is also changed by developers.
	AccessWorkload = AccessInfrastructure | DevelopersWrite
)

// RequiredPermission is a verb on objects of a kind.
type RequiredPermission struct {
	Verb, Kind string
	Tenant     string
	Name       string // empty: every object
}

// Actor is an object that acts on others. Saving it needs the permissions that it acts with.
type Actor interface {
	RequiredPermissions() []RequiredPermission
}

// KindHostCommand is the kind in the permission to run commands on hosts. It has no objects, and
// a rule that allows all kinds ("*") does not include it.
const KindHostCommand = "host_command"

// HostCommandPermission is the permission to run commands on hosts, which amounts to root access.
func HostCommandPermission() RequiredPermission {
	return RequiredPermission{Verb: "execute", Kind: KindHostCommand}
}
