package vault

import (
	"context"
	"maps"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// Held implements plugins.SecretKeeper.
func (s *Store) Held(ctx context.Context, at plugins.SecretPlace) (plugins.SecretValue, error) {
	fields, version, err := s.fields(ctx, at)
	text, _ := fields[at.Field].(string)
	return plugins.SecretValue{Value: []byte(text), Version: version}, err
}

// Put implements plugins.SecretKeeper, by the check-and-set of the KV engine.
func (s *Store) Put(ctx context.Context, at plugins.SecretPlace, value plugins.SecretValue) (uint64, error) {
	have, version, err := s.fields(ctx, at)
	if err != nil {
		return 0, err
	}
	if version != value.Version {
		return 0, s.fail(api.CodeConflict, "now has version %d at %s, not %d", version, at.Path, value.Version)
	}
	fields := map[string]any{}
	maps.Copy(fields, have)
	if len(value.Value) > 0 {
		fields[at.Field] = string(value.Value)
	}
	path, err := s.pathOf(at)
	if err != nil {
		return 0, err
	}
	answer, err := s.ask(ctx, s.row.MountPath()+"/data/"+path, map[string]any{"options": map[string]any{"cas": version}, "data": fields})
	if deniedByPolicy(err) {
		return 0, s.fail(api.CodeForbidden, "denied this node write access to %s", at.Path).
			Do("check its role's policy: it needs create, read and update on %s/data/%s", s.row.MountPath(), path)
	}
	if err != nil {
		return 0, err
	}
	next, ok := number(answer["version"])
	if !ok || next <= int64(version) { // #nosec G115 -- it was a positive int64
		return 0, s.nonsense("no new version")
	}
	return uint64(next), nil
}

// fields is all that the newest version at a path has, and its number; none and 0
// where nothing was ever put.
func (s *Store) fields(ctx context.Context, at plugins.SecretPlace) (map[string]any, uint64, error) {
	path, err := s.pathOf(at)
	if err != nil {
		return nil, 0, err
	}
	data, err := s.ask(ctx, s.row.MountPath()+"/data/"+path, nil)
	if api.CodeOf(err) == api.CodeNotFound {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}
	fields, _ := data["data"].(map[string]any) // none if the newest version was deleted
	about, _ := data["metadata"].(map[string]any)
	version, ok := number(about["version"])
	if !ok || version < 1 {
		return nil, 0, s.nonsense("a value without a version").Do("check that mount %s is a KV version 2 engine", s.row.MountPath())
	}
	if ofNamesake(about, at) { // a new version must not hand its fields over
		fields = nil
	}
	return fields, uint64(version), nil
}
