package fsm

import "github.com/debvisor/debvisor/api"

// stage runs after a command, on the rows that the entry has changed. A refusal undoes the whole entry.
type stage struct {
	usersOnly bool // skipped for the commands of controllers and agents
	run       func(tx *Tx, cmd *anyCommand) *api.Error
}

// stages lists Apply's checks and followers. Their order decides which refusal is stored and in which order rows change, so it
// is part of the log's format. A new stage must do nothing in released cluster versions.
func stages() []stage {
	return []stage{
		follower(followNamedVMs),

		{usersOnly: true, run: checkTenantLimits},
		userCheck(checkQuotas),
		{run: func(tx *Tx, cmd *anyCommand) *api.Error { return checkHeld(tx, cmd.users) }},
		{run: checkHeldSnapshots},
		userCheck(checkJobRelations),
		userCheck(checkStandbyVolumes),
		{usersOnly: true, run: func(tx *Tx, cmd *anyCommand) *api.Error { return checkNewUse(tx, cmd.op) }},
		entryCheck(checkImports),
		entryCheck(followVMRecords),
		userCheck(checkForwarding),
		entryCheck(checkDNS),
		userCheck(relocateVMs),
		entryCheck(checkChanges),
		userCheck(recordStep),
		{run: followCeilings},
		{run: followSuspension},

		follower(followHostRollouts),
		follower(followHardware),
		follower(followVMs),
		follower(followLocalStandbys),
		follower(followSnapshots),
		follower(followDescent),
		follower(followFirmware),
		follower(followGuestHardware),
		follower(followImportedSecrets),
		{run: followProtectedSecrets},
		follower(followDNS),
		follower(followTenants),
		follower(followScanned),
		follower(followReplacedBackups),
		follower(holdLicenses),
		follower(meter),
	}
}

// entryCheck may refuse any entry.
func entryCheck(check func(*Tx) *api.Error) stage {
	return stage{run: func(tx *Tx, _ *anyCommand) *api.Error { return check(tx) }}
}

// userCheck may refuse the commands that users can propose.
func userCheck(check func(*Tx) *api.Error) stage {
	return stage{usersOnly: true, run: entryCheck(check).run}
}

// follower updates derived rows, and refuses nothing.
func follower(follow func(*Tx)) stage {
	return stage{run: func(tx *Tx, _ *anyCommand) *api.Error {
		follow(tx)
		return nil
	}}
}

// within runs the command, and then the stages until one refuses.
func (cmd *anyCommand) within(tx *Tx, body []byte) (any, *api.Error, error) {
	out, refusal, err := cmd.run(tx, body)
	if err != nil || refusal != nil {
		return out, refusal, err
	}
	for _, s := range tx.b.registry.stages {
		if s.usersOnly && !cmd.users {
			continue
		}
		if refusal := s.run(tx, cmd); refusal != nil {
			return out, refusal, nil
		}
	}
	return out, nil, nil
}
