package libvirt

import (
	"context"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
)

// diskVolume is the type of a disk that names a volume in a storage pool of libvirt instead of a path.
const diskVolume = "volume"

// volume is "POOL/VOLUME" of such a disk, and empty for any other.
func (x *diskXML) volume() string {
	if x.Type != diskVolume || x.Source == nil {
		return ""
	}
	return x.Source.Pool + "/" + x.Source.Volume
}

// resolveVolumes fills in the file of each disk that is a libvirt volume. It returns why the others have none, by target.
func resolveVolumes(ctx context.Context, c *conn, d *domainXML) (map[string]*api.Error, error) {
	unresolved := map[string]*api.Error{}
	for i := range d.Devices.Disks {
		x := &d.Devices.Disks[i]
		if x.volume() == "" {
			continue
		}
		path, isFile, err := lookupVolume(ctx, c, x.Source.Pool, x.Source.Volume)
		name := api.CleanText(x.volume(), api.TextLengthMax)
		switch {
		case err != nil && (!c.alive() || ctx.Err() != nil):
			return nil, err
		case err != nil:
			unresolved[x.Target.Dev] = api.Errorf(api.CodeConflict, "is the libvirt volume %s, which cannot be found: %v", name, err).
				Do("start or refresh its pool: virsh pool-start, virsh pool-refresh")
		case !isFile:
			unresolved[x.Target.Dev] = api.Errorf(api.CodeConflict, "is the libvirt volume %s, which is not a file", name).
				Do("copy it into a file and change the domain: qemu-img convert")
		default:
			x.Source.File = path
		}
	}
	return unresolved, nil
}

func lookupVolume(ctx context.Context, c *conn, poolName, name string) (path string, isFile bool, err error) {
	var found string
	var kind int8
	err = c.call(ctx, func(l *libvirt.Libvirt) error {
		pool, err := l.StoragePoolLookupByName(poolName)
		if err != nil {
			return err
		}
		volume, err := l.StorageVolLookupByName(pool, name)
		if err != nil {
			return err
		}
		if kind, _, _, err = l.StorageVolGetInfo(volume); err != nil {
			return err
		}
		found, err = l.StorageVolGetPath(volume)
		return err
	})
	if err != nil {
		return "", false, err
	}
	return found, libvirt.StorageVolType(kind) == libvirt.StorageVolFile, nil
}

// volumes finds the files of the disks that are libvirt volumes.
func (k *foreignLook) volumes(ctx context.Context) error {
	unresolved, err := resolveVolumes(ctx, k.c, k.f.xml)
	if err != nil {
		return err
	}
	for i, disk := range k.g.VM.Disks {
		if why := unresolved[disk.Name]; why != nil {
			k.g.Refusals = append(k.g.Refusals, why.At("devices.disk "+disk.Name))
		}
		for _, x := range k.f.xml.Devices.Disks {
			if x.Target.Dev == disk.Name && x.volume() != "" && k.g.Files[i].Format != "" {
				k.g.Files[i].Path = x.path()
			}
		}
	}
	return nil
}
