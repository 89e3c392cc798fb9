package libvirt

import (
	"context"

	"github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
)

// nameMark stands between the name that a domain had and its ID, once another domain of
// this machine has the name. No name of a VM has it.
const nameMark = "~"

// claimName gives the name to the domain of that ID, which old is unless it is yet to be
// defined. libvirt knows each name once, and a domain that was left here when its VM went
// elsewhere has the one of then: if it does not execute, it gets another one, and what it
// keeps stays with its ID.
func (h *Hypervisor) claimName(ctx context.Context, c *conn, name, id string, old *found) error {
	if old != nil && old.handle.Name == name {
		return nil
	}
	var other libvirt.Domain
	err := c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		other, err = l.DomainLookupByName(name)
		return err
	})
	if err != nil && api.CodeOf(err) != api.CodeNotFound {
		return err
	}
	if theirs := uuid.UUID(other.UUID).String(); err == nil && theirs != id {
		if err := h.giveNameUp(ctx, c, name, theirs); err != nil {
			return err
		}
	}
	if old == nil {
		return nil
	}
	if err := h.rename(ctx, c, old.handle, name); err != nil {
		return err
	}
	old.handle.Name, old.xml.Name = name, name
	return nil
}

// giveNameUp renames a domain of ours that does not execute.
func (h *Hypervisor) giveNameUp(ctx context.Context, c *conn, name, id string) error {
	taken := api.Errorf(api.CodeConflict, "the name is used by domain %s on this host", id).On(api.KindVM, name)
	release := h.locks.try(id)
	if release == nil {
		return taken.Do("retry when that domain has finished starting or stopping")
	}
	defer release()
	f, err := h.look(ctx, c, id)
	switch {
	case api.CodeOf(err) == api.CodeConflict: // somebody else's
		return taken.Do("rename or remove that domain")
	case err != nil || f == nil:
		return err
	case f.executing():
		return taken.Do("stop that domain, or rename it")
	}
	if err := h.rename(ctx, c, f.handle, name+nameMark+id); err != nil {
		return err
	}
	h.config.Logger.Info("freed the name of a stopped domain", "id", id, "name", name)
	return nil
}

// rename gives a domain that does not execute another name. What somebody saved of its
// guest's memory keeps libvirt from that, and is of no use: Start begins anew.
func (h *Hypervisor) rename(ctx context.Context, c *conn, domain libvirt.Domain, name string) error {
	return c.call(ctx, func(l *libvirt.Libvirt) error {
		if err := dropManagedSave(l, domain); err != nil {
			return err
		}
		if h.isXen() {
			return renameXen(l, domain, name)
		}
		_, err := l.DomainRename(domain, libvirt.OptString{name}, 0)
		return err
	})
}

func dropManagedSave(l *libvirt.Libvirt, domain libvirt.Domain) error {
	saved, err := l.DomainHasManagedSaveImage(domain, 0)
	if err != nil || saved == 0 {
		return err
	}
	return l.DomainManagedSaveRemove(domain, 0)
}
