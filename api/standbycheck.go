package api

// StandbyCheck says whether a standby region could start the VMs of a plan. It is repeated between rounds, and stored when it changes.
type StandbyCheck struct {
	Term       uint64 `json:"term"`                 // of the plan's ownership; a check of another term does not count
	State      string `json:"state"`                // ok, failing or unknown
	Reason     string `json:"reason,omitzero"`      // why it is not ok
	OwnerError string `json:"owner_error,omitzero"` // at a standby: why the owner cannot send points
}

// Cleaned is a check as it is stored. It may have come from another region.
func (c StandbyCheck) Cleaned() StandbyCheck {
	if c.State != ConditionOK && c.State != ConditionFailing {
		c.State = ConditionUnknown
	}
	c.Reason = CleanText(c.Reason, TextLengthMax)
	c.OwnerError = CleanText(c.OwnerError, TextLengthMax)
	return c
}

// CheckOf is the check of a target, or with an empty name that of this region; zero: there is none in this term.
func (r *Replication) CheckOf(region string) StandbyCheck {
	var check StandbyCheck
	if t := r.Target(region); t != nil {
		check = t.Check
	} else if region == "" && r.Role == RoleStandby {
		check = r.Check
	}
	if check.Term != r.Ownership.Term {
		return StandbyCheck{}
	}
	return check
}
