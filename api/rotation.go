package api

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Kinds of Rotation and OnCallOverride.
const (
	KindRotation       = "rotation"
	KindOnCallOverride = "oncall_override"
)

var (
	rotationKind       = describe[Rotation](alertingKind(KindRotation, "rotations"))
	onCallOverrideKind = describe[OnCallOverride](alertingKind(KindOnCallOverride, "oncall_overrides"))
)

// Limits of rotations.
const (
	RotationUsersMax = 64
	ShiftDefault     = 7 * 24 * time.Hour
	ShiftMax         = 366 * 24 * time.Hour
)

// RotationStartLayout is the form of Rotation.Start.
const RotationStartLayout = "2006-01-02 15:04"

// Rotation says who is on call. Handovers follow the local clock, also when daylight saving time begins or ends.
type Rotation struct {
	Meta
	Description string `json:"description,omitzero"`
	// in the order of their shifts; they need no account
	Users []string `json:"users" refers:"user,free"`
	// by user; default: the receiver with the user's name
	Receivers map[string]string `json:"receivers,omitzero" refers:"receiver" keys:"user"`
	// local time of the first user's first shift, e.g. 2027-01-04 09:00
	Start    string        `json:"start"`
	Shift    time.Duration `json:"shift_ns,omitzero"`  // default 7d
	TimeZone string        `json:"time_zone,omitzero"` // default UTC
}

// ReceiverOf is the receiver that reaches a user.
func (r *Rotation) ReceiverOf(user string) string { return cmp.Or(r.Receivers[user], user) }

// Members are the users with shifts, and those who only have a receiver, sorted.
func (r *Rotation) Members() []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Clone(r.Users), maps.Keys(r.Receivers)))))
}

// OnCall finds who is on call at a time. The newest override wins. zone is the rotation's time zone.
func (r *Rotation) OnCall(at time.Time, zone *time.Location, overrides []*OnCallOverride) OnCall {
	// Shifts are counted on the local clock, read as if it were UTC.
	rezone := func(t time.Time, to *time.Location) time.Time {
		return time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), 0, to)
	}
	start, _ := time.Parse(RotationStartLayout, r.Start)
	shift, users := cmp.Or(r.Shift, ShiftDefault), int64(len(r.Users))
	handover := func(n int64) time.Time { return rezone(start.Add(time.Duration(n)*shift), zone).UTC() }
	n := int64(rezone(at.In(zone), time.UTC).Sub(start)/shift) + 2
	for handover(n).After(at) {
		n--
	}
	out, newest := OnCall{Rotation: r.Name, User: r.Users[(n%users+users)%users], Until: handover(n + 1)}, uint64(0)
	for _, o := range overrides {
		if o.Rotation == r.Name && !at.Before(o.Start) && at.Before(o.End) && o.Created >= newest && slices.Contains(r.Members(), o.User) {
			out.User, out.Until, out.Override, newest = o.User, o.End, o.Name, o.Created
		}
	}
	for _, o := range overrides {
		if o.Rotation == r.Name && o.Start.After(at) && o.Start.Before(out.Until) && o.Created > newest {
			out.Until = o.Start
		}
	}
	out.Receiver = r.ReceiverOf(out.User)
	return out
}

// Validate implements Object.
func (r *Rotation) Validate() error {
	var p problems
	r.check(&p, false)
	checkDescription(&p, r.Description)
	if len(r.Users) == 0 || max(len(r.Users), len(r.Receivers)) > RotationUsersMax {
		_ = p.add("users", "has %d entries", max(len(r.Users), len(r.Receivers))).Allow("1 to %d", RotationUsersMax)
		return p.err()
	}
	for _, user := range r.Members() {
		p.addErr(cmp.Or(CheckName("users", user), CheckName("receivers", r.ReceiverOf(user))))
	}
	if start, err := time.Parse(RotationStartLayout, r.Start); err != nil || start.Year() < 2000 || start.Year() > 2200 {
		_ = p.add("start", "is %q", CleanText(r.Start, NameLengthMax)).Allow("a local time, e.g. 2027-01-04 09:00")
	}
	checkSpan(&p, "shift_ns", r.Shift, time.Hour, ShiftMax)
	checkZoneName(&p, "time_zone", r.TimeZone)
	return p.err()
}

// OnCallOverride puts another member of a rotation on call for a time. It is deleted a week after its end.
type OnCallOverride struct {
	Meta
	Rotation string    `json:"rotation" refers:"rotation"`
	User     string    `json:"user" refers:"user,free"`
	Start    time.Time `json:"start,omitzero"` // RFC 3339; default: at once
	End      time.Time `json:"end"`            // RFC 3339
}

// Validate implements Object.
func (o *OnCallOverride) Validate() error {
	var p problems
	o.check(&p, false)
	p.addErr(CheckName("rotation", o.Rotation))
	p.addErr(CheckName("user", o.User))
	checkPeriod(&p, o.Start, o.End)
	return p.err()
}

// OnCall is who is on call in a rotation.
type OnCall struct {
	Rotation string    `json:"rotation"`
	User     string    `json:"user"`
	Receiver string    `json:"receiver"`
	Until    time.Time `json:"until"`
	Override string    `json:"override,omitzero"`
}
