package api

import "time"

// Kinds of Alert and Silence.
const (
	KindAlert   = "alert"
	KindSilence = "silence"
)

var (
	alertKind   = describe[Alert](Kind{Name: KindAlert, Plural: "alerts", Access: AccessInfrastructure, Since: 2})
	silenceKind = describe[Silence](alertingKind(KindSilence, "silences")).filtersBy("matchers").selects("match").owned()
)

// Limits of alerts.
const (
	AlertsPerRuleMax   = 1000 // that fire at a time
	AlertsFiringMax    = 5000 // in the cluster
	AlertsResolvedMax  = 2000 // the newest are kept
	AlertDeliveriesMax = 64   // of one alert
	SilenceRetention   = 7 * 24 * time.Hour
)

// States of an alert.
const (
	AlertFiring   = "firing"
	AlertResolved = "resolved"
)

// Notices about alerts.
const (
	NoticeAlertFiring   = "alert.firing"
	NoticeAlertResolved = "alert.resolved"
)

// Alert is one period in which a rule fired for one subject. Its labels are rule, severity, event, those of the rule, of the series
// (tenant, vm, node, pool) and of the VM or node. Routes and silences match them.
type Alert struct {
	Meta
	Rule     string `json:"rule"`
	Subject  string `json:"subject,omitzero"` // identifies it within its rule, e.g. tenant=default,vm=web
	Kind     string `json:"kind,omitzero"`    // of the object that it is about
	Object   string `json:"object,omitzero"`  // its key
	Severity string `json:"severity"`
	Summary  string `json:"summary"`
	State    string `json:"state"` // firing or resolved

	// KIND/KEY of further objects that the summary describes; a key without a name stands for all of its kind
	Objects []string `json:"objects,omitzero" since:"5"`

	Metric    string   `json:"metric,omitzero" since:"3"`    // metric that the rule reads, if it reads exactly one
	Value     *float64 `json:"value,omitzero" since:"3"`     // value of the metric or expression when the alert fired
	Threshold *float64 `json:"threshold,omitzero" since:"3"` // limit that the value crossed

	StartedAt  time.Time `json:"started_at"`
	AckedAt    time.Time `json:"acked_at,omitzero"` // an acknowledged alert is not repeated or escalated
	AckedBy    string    `json:"acked_by,omitzero" private:"personal"`
	Comment    string    `json:"comment,omitzero" private:"personal"`
	ResolvedAt time.Time `json:"resolved_at,omitzero"`
	ResolvedBy string    `json:"resolved_by,omitzero" private:"personal"` // empty: its condition ended
	Muted      bool      `json:"muted,omitzero"`                          // it was silenced or suppressed when it resolved

	Deliveries []AlertDelivery `json:"deliveries,omitzero"`
}

// AlertDelivery is the last message about an alert that a receiver accepted.
type AlertDelivery struct {
	Route    string    `json:"route"`
	Step     int       `json:"step,omitzero"` // 0: the route's own receivers; from 1: its escalations
	Receiver string    `json:"receiver"`
	State    string    `json:"state"`
	At       time.Time `json:"at"`
}

// Validate implements Object.
func (a *Alert) Validate() error {
	var p problems
	a.check(&p, false)
	p.addErr(CheckName("rule", a.Rule))
	checkOneOf(&p, "severity", a.Severity, SeverityInfo, SeverityWarning, SeverityCritical)
	checkOneOf(&p, "state", a.State, AlertFiring, AlertResolved)
	for _, f := range [][2]string{{"subject", a.Subject}, {"kind", a.Kind}, {"object", a.Object}, {"summary", a.Summary},
		{"comment", a.Comment}, {"metric", a.Metric}} {
		checkText(&p, f[0], f[1], TextLengthMax)
	}
	return p.err()
}

// Silence stops the messages about matching alerts for a time. The alerts still fire. It is deleted a week after its end.
type Silence struct {
	Meta
	Match  map[string]string `json:"match"`          // labels of alerts, e.g. { rule = "vm-down", vm = "web" }
	Start  time.Time         `json:"start,omitzero"` // RFC 3339; default: at once
	End    time.Time         `json:"end"`            // RFC 3339
	Reason string            `json:"reason,omitzero" private:"personal"`
	// Further conditions that must all hold: key!=value, key=~regexp, key!~regexp, key in (a, b) or key not in (a, b).
	Matchers []string `json:"matchers,omitzero" since:"3" refers:"@matchers"`
}

// Mutes reports whether the silence applies to an alert's labels at a time.
func (s *Silence) Mutes(labels map[string]string, at time.Time) bool {
	return !at.Before(s.Start) && at.Before(s.End) && MatchAlert(labels, s.Match, s.Matchers)
}

// Validate implements Object.
func (s *Silence) Validate() error {
	var p problems
	s.check(&p, false)
	checkLabels(&p, "match", s.Match)
	checkMatchers(&p, s.Matchers)
	if len(s.Match)+len(s.Matchers) == 0 {
		_ = p.add("match", "is missing").Allow(`labels of alerts, e.g. { rule = "vm-down" }`)
	}
	checkPeriod(&p, s.Start, s.End)
	checkText(&p, "reason", s.Reason, TextLengthMax)
	return p.err()
}

func checkPeriod(p *problems, start, end time.Time) {
	if year := end.UTC().Year(); !end.After(start) || year < 2000 || year > 2200 {
		_ = p.add("end", "is missing or not after start").Allow("a time in RFC 3339, in the years 2000 to 2200")
	}
}

// AlertStatus is an alert with the reason why no message is sent about it.
type AlertStatus struct {
	Alert
	MutedBy string `json:"muted_by,omitzero"` // silence/NAME, or node/NAME if that node is down or in maintenance
}

// AlertComment is the body of a request to acknowledge or resolve an alert.
type AlertComment struct {
	Comment string `json:"comment,omitzero"`
}

// AlertBacktest is what a rule would have done in the past.
type AlertBacktest struct {
	From     time.Time `json:"from"`
	Fired    int       `json:"fired"`    // alerts
	Subjects int       `json:"subjects"` // series for which it would have fired
	Series   int       `json:"series"`   // that it was evaluated on
}

// SilencedVM says which VM a silence means by a name that the VM no longer has. Its own name is SILENCE/TENANT.
type SilencedVM struct {
	Meta
	VMID string `json:"vm_id"`
}

// Validate implements Object.
func (*SilencedVM) Validate() error { return nil }
