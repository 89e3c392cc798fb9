package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const selftestCleanupWait = 2 * time.Minute

// discard frees the memory and quota of a guest early.
func (s *selftest) discard(ctx context.Context, vm *testVM) {
	_ = s.a.runStep(ctx, "vm", "delete", vm.name, "--purge", "--yes") // cleanUp retries, and reports a failure
}

// cleanUp finds the run's objects by their names, because an interrupted request may have created one too.
func (s *selftest) cleanUp(ctx context.Context) {
	s.measure(ctx, "cleanup", func() (string, error) {
		err := retryFor(ctx, selftestCleanupWait, func() error {
			return errors.Join(
				s.cancelTasks(ctx),
				deleteTestObjects[api.VM](ctx, s, api.KindVM, client.Purging()),
				deleteTestObjects[api.Backup](ctx, s, api.KindBackup),
				deleteTestObjects[api.Network](ctx, s, api.KindNetwork),
				deleteTestObjects[api.Image](ctx, s, api.KindImage),
				s.guestsGone(ctx))
		})
		if err != nil {
			return "", fmt.Errorf("delete the VMs, backups, network and image whose names begin with %s: %w", s.name, err)
		}
		return "all temporary objects are deleted", nil
	})
}

// reportLeftovers names the VMs of other runs. It deletes none, because such a run may still be in progress.
func (s *selftest) reportLeftovers(ctx context.Context) error {
	list, err := client.Resource[api.VM](s.c, api.KindVM).All(ctx, client.ListOptions{Tenant: s.a.tenantName()})
	if err != nil {
		return err
	}
	for _, vm := range list.Items {
		if strings.HasPrefix(vm.Name, "selftest-") {
			s.add("vm "+vm.Name, checkWarning, "if a killed self-test has left this VM, run: debvisor vm delete "+vm.Name)
		}
	}
	return nil
}

func (s *selftest) owns(key string) bool {
	return strings.HasPrefix(key, api.Key(s.a.tenantName(), s.name))
}

func (s *selftest) cancelTasks(ctx context.Context) error {
	list, err := client.Resource[api.Task](s.c, api.KindTask).All(ctx, client.ListOptions{})
	if err != nil {
		return err
	}
	for _, task := range list.Items {
		if task.Ended() || task.Cancel || !s.owns(task.Object) {
			continue
		}
		if _, err := s.c.CancelTask(ctx, task.Name); err != nil {
			return err
		}
	}
	return nil
}

// deleteTestObjects fails until it finds nothing left to delete.
func deleteTestObjects[T any, P apiObject[T]](ctx context.Context, s *selftest, kind string, options ...client.Option) error {
	objects := client.Resource[T, P](s.c, kind)
	list, err := objects.All(ctx, client.ListOptions{Tenant: s.a.tenantName()})
	if err != nil {
		return err
	}
	var left []error
	for i := range list.Items {
		m := P(&list.Items[i]).Head()
		if b, ok := any(&list.Items[i]).(*api.Backup); ok && b.State == api.BackupDeleting {
			continue // the cluster finishes that, even if the store is down now
		}
		if s.owns(api.Key(m.Tenant, m.Name)) {
			err := objects.Delete(ctx, m.Tenant, m.Name, m.Modified, options...)
			left = append(left, fmt.Errorf("%s %s still exists", kind, m.Name), err)
		}
	}
	return errors.Join(left...)
}

func (s *selftest) guestsGone(ctx context.Context) error {
	list, err := client.Resource[api.Instance](s.c, api.KindInstance).All(ctx, client.ListOptions{})
	if err != nil {
		return err
	}
	for _, i := range list.Items {
		if s.owns(i.VM) {
			return fmt.Errorf("node %s has not removed the guest of vm %s", i.Owner, i.VM)
		}
	}
	return nil
}
