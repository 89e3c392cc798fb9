package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
)

// applyWork changes what a job runs. The job moves between hosts, guests and actions only if a flag says so.
func (e *jobEdit) applyWork(cmd *cobra.Command, job *api.Job, argv []string) error {
	given := cmd.Flags().Changed
	hasCommand := len(argv) > 0
	hasAction := e.action.Verb != ""
	switch {
	case hasCommand && hasAction, !hasCommand && !hasAction && job.Modified == 0:
		return usage(cmd, "give either a command after -- or --action")
	case hasAction, !hasCommand && job.Action != nil:
		return e.applyAction(cmd, job)
	case hasCommand && (given("vms") || given("vm-names")):
		return e.applyGuest(cmd, job, argv)
	case hasCommand && (e.host.On != "" || len(e.nodes) > 0):
		return e.applyHost(cmd, job, argv)
	case job.Guest != nil:
		return e.applyGuest(cmd, job, argv)
	case job.Action != nil:
		return usage(cmd, "job %s runs an action; to run a command instead, add --vms for guests, or --on for hosts", job.Name)
	}
	return e.applyHost(cmd, job, argv)
}

func (e *jobEdit) applyHost(cmd *cobra.Command, job *api.Job, argv []string) error {
	if err := refuseFlags(cmd, "a host command", "vms vm-names arg url sign-with plugin"); err != nil {
		return err
	}
	if job.Host == nil && cmd.Flags().Changed("nodes") && len(e.nodes) == 0 {
		return emptyFlag(cmd, "nodes")
	}
	host := cmp.Or(job.Host, &api.JobHost{})
	job.Host, job.Guest, job.Action = host, nil, nil
	if len(argv) > 0 {
		host.Command = argv
	}
	setIfGiven(cmd.Flags(), "on", &host.On, e.host.On)
	setIfGiven(cmd.Flags(), "user", &host.User, e.host.User)
	setIfGiven(cmd.Flags(), "parallel", &host.Parallel, e.host.Parallel)
	if err := replacePairs(cmd, "nodes", &host.Nodes, e.nodes); err != nil {
		return err
	}
	return e.applyEnv(cmd, &host.Env, &host.EnvSecrets)
}

func (e *jobEdit) applyGuest(cmd *cobra.Command, job *api.Job, argv []string) error {
	if err := refuseFlags(cmd, "a guest command", "arg url sign-with plugin nodes on user"); err != nil {
		return err
	}
	guest := cmp.Or(job.Guest, &api.JobGuest{})
	job.Host, job.Guest, job.Action = nil, guest, nil
	if len(argv) > 0 {
		guest.Command = argv
	}
	setIfGiven(cmd.Flags(), "parallel", &guest.Parallel, e.host.Parallel)
	if err := e.applyVMs(cmd, &guest.VMs, &guest.VMNames, &guest.VMIDs); err != nil {
		return err
	}
	return e.applyEnv(cmd, &guest.Env, &guest.EnvSecrets)
}

func (e *jobEdit) applyAction(cmd *cobra.Command, job *api.Job) error {
	if err := refuseFlags(cmd, "an action", "nodes on user env secret-env replace-env"); err != nil {
		return err
	}
	action := cmp.Or(job.Action, &api.JobAction{})
	if job.Guest != nil {
		action = &api.JobAction{VMs: job.Guest.VMs, VMNames: job.Guest.VMNames, VMIDs: job.Guest.VMIDs, Parallel: job.Guest.Parallel}
	}
	if verb := e.action.Verb; verb != "" && !strings.EqualFold(verb, action.Verb) { // the other options belong to the old verb
		action = &api.JobAction{Verb: verb, VMs: action.VMs, VMNames: action.VMNames, VMIDs: action.VMIDs, Parallel: action.Parallel}
	}
	job.Host, job.Guest, job.Action = nil, nil, action
	setIfGiven(cmd.Flags(), "plugin", &action.Plugin, e.action.Plugin)
	setIfGiven(cmd.Flags(), "url", &action.URL, e.action.URL)
	setIfGiven(cmd.Flags(), "sign-with", &action.SignWith, api.SecretName(e.action.SignWith))
	setIfGiven(cmd.Flags(), "parallel", &action.Parallel, e.host.Parallel)
	if err := e.applyVMs(cmd, &action.VMs, &action.VMNames, &action.VMIDs); err != nil {
		return err
	}
	return mergePairs(cmd, "arg", &action.Args, e.args)
}

// applyVMs lets --vms or --vm-names replace the job's selection.
func (e *jobEdit) applyVMs(cmd *cobra.Command, labels *map[string]string, names, ids *[]string) error {
	if !cmd.Flags().Changed("vms") && !cmd.Flags().Changed("vm-names") {
		return nil
	}
	*labels = nil
	*names = append([]string(nil), e.action.VMNames...) // an empty list is omitted
	*ids = nil
	return mergePairs(cmd, "vms", labels, e.vms)
}

// applyEnv sets the given variables. A plain value replaces a secret of the same name, and the reverse.
func (e *jobEdit) applyEnv(cmd *cobra.Command, plain, secrets *map[string]string) error {
	if e.replaceEnv {
		*plain = nil
		*secrets = nil
	}
	for _, pair := range slices.Concat(e.env, e.secrets) {
		name, _, _ := strings.Cut(pair, "=")
		delete(*plain, name)
		delete(*secrets, name)
	}
	if err := mergePairs(cmd, "env", plain, e.env); err != nil {
		return err
	}
	if err := mergePairs(cmd, "secret-env", secrets, e.secrets); err != nil {
		return err
	}
	for name, secret := range *secrets {
		(*secrets)[name] = api.SecretName(secret)
	}
	return nil
}

// keptNotes names the keys that an edited job keeps although the command sets others, or gives it new work. A script that
// declares the whole job expects them to be gone.
func (e *jobEdit) keptNotes(job *api.Job, newCommand bool) (notes []string) {
	add := func(noun string, have map[string]string, given []string, remedy string) {
		kept := maps.Clone(have)
		for _, pair := range given {
			name, _, _ := strings.Cut(pair, "=")
			delete(kept, name)
		}
		if len(kept) > 0 {
			names := clean(strings.Join(slices.Sorted(maps.Keys(kept)), ", "))
			notes = append(notes, fmt.Sprintf("job %s keeps these %s: %s; to remove them, add %s", job.Name, noun, names, remedy))
		}
	}
	if newCommand || len(e.env)+len(e.secrets) > 0 {
		plain, secrets := jobEnv(job)
		add("variables", plain, e.env, "--replace-env")
		add("variables from secrets", secrets, e.secrets, "--replace-env")
	}
	if job.Action != nil && (e.action.Verb != "" || len(e.args) > 0) {
		add("arguments", job.Action.Args, e.args, `--arg ""`)
	}
	if len(e.labels) > 0 {
		add("labels", job.Labels, e.labels, "--label KEY=")
	}
	return notes
}

func jobEnv(job *api.Job) (plain, secrets map[string]string) {
	switch {
	case job.Host != nil:
		return job.Host.Env, job.Host.EnvSecrets
	case job.Guest != nil:
		return job.Guest.Env, job.Guest.EnvSecrets
	}
	return nil, nil
}

// refuseFlags fails if one of the flags, which are separated by spaces, was given.
func refuseFlags(cmd *cobra.Command, work, flags string) error {
	for flag := range strings.FieldsSeq(flags) {
		if cmd.Flags().Changed(flag) {
			return usage(cmd, "--%s does not apply to %s", flag, work)
		}
	}
	return nil
}

// replacePairs replaces a map if its flag was given.
func replacePairs(cmd *cobra.Command, flag string, into *map[string]string, pairs []string) error {
	setIfGiven(cmd.Flags(), flag, into, nil)
	return mergePairs(cmd, flag, into, pairs)
}

// mergePairs adds NAME=VALUE pairs to a map. An empty pair clears the map first.
func mergePairs(cmd *cobra.Command, flag string, into *map[string]string, pairs []string) error {
	merged := map[string]string{}
	if !slices.Contains(pairs, "") {
		maps.Copy(merged, *into)
	}
	for _, pair := range pairs {
		name, value, ok := strings.Cut(pair, "=")
		if ok && name != "" {
			merged[name] = value
		} else if pair != "" {
			return usage(cmd, "--%s needs NAME=VALUE", flag)
		}
	}
	if len(merged) == 0 {
		merged = nil
	}
	*into = merged
	return checkKeys(cmd, pairs)
}
