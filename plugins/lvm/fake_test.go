//go:build !race

package lvm_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/plugins/plugintest"
)

func TestMain(m *testing.M) { crashes.Main(m) }

const (
	fakeThin   = "thin"
	fakeExtent = 4 << 20
	fakeTotal  = 1 << 30
)

// fake is a volume group with one thin pool, kept in a file.
type fake struct {
	Fuse    plugintest.Fuse
	Next    int // of the identities and times
	Volumes []*fakeVolume
	Busy    bool // nothing can be renamed
}

// fakeVolume is a thin volume.
type fakeVolume struct {
	Identity int
	Name     string
	Bytes    int64
	Made     int64
	Origin   int // identity of the origin, which may be gone
	Active   bool
	Tags     []string
	Text     string // what it holds
}

func (f *fake) find(name string) *fakeVolume {
	for _, v := range f.Volumes {
		if v.Name == name {
			return v
		}
	}
	return nil
}

func (f *fake) origin(v *fakeVolume) string {
	for _, o := range f.Volumes {
		if o.Identity == v.Origin {
			return o.Name
		}
	}
	return ""
}

// fuse is part of the state.
func (f *fake) fuse() *plugintest.Fuse { return &f.Fuse }

func playProgram(dir, name string, args []string) (string, error) {
	return plugintest.PlayOver(dir, (*fake).fuse, errors.New("it did not end within its time"), func(f *fake) (func() (string, error), bool, error) {
		if name == "lvm" {
			return func() (string, error) { return f.lvm(args) }, args[0] != "lvs", nil
		}
		return func() (string, error) { return f.qemuImg(args) }, args[0] == "convert", nil
	})
}

// arguments of a command: those that are known, each with its value, and the
// rest.
type arguments struct {
	values map[string]string
	rest   []string
}

// parse refuses every option that the command is not known to have.
func parse(args []string, flags, valued string) (arguments, error) {
	a := arguments{values: map[string]string{}}
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case !strings.HasPrefix(arg, "-"):
			a.rest = append(a.rest, arg)
		case slices.Contains(strings.Fields(flags), arg):
		case slices.Contains(strings.Fields(valued), arg) && i+1 < len(args):
			i++
			a.values[arg] += args[i]
		default:
			return a, fmt.Errorf("unrecognized option '%s'", arg)
		}
	}
	return a, nil
}

func (f *fake) lvm(args []string) (string, error) {
	run, known := map[string]func(args []string) error{"lvcreate": f.create, "lvrename": f.rename, "lvextend": f.extend, "lvremove": f.remove, "lvchange": f.activate}[args[0]]
	if known {
		return "", run(args[1:])
	}
	if args[0] != "lvs" {
		return "", fmt.Errorf("no such command '%s'", args[0])
	}
	return f.list(args[1:])
}

// at is the volume that GROUP/NAME names.
func (f *fake) at(path string) (*fakeVolume, error) {
	in, name, _ := strings.Cut(path, "/")
	if in != group {
		return nil, fmt.Errorf("Volume group %q not found", in)
	}
	if v := f.find(name); v != nil {
		return v, nil
	}
	return nil, fmt.Errorf("Failed to find logical volume %q", path)
}

func (f *fake) create(args []string) error {
	a, err := parse(args, "-qq --yes --snapshot", "--wipesignatures --thinpool --virtualsize --name --setactivationskip --addtag")
	if err != nil {
		return err
	}
	if len(a.rest) != 1 {
		return errors.New("please specify either size or extents")
	}
	f.Next++
	v := &fakeVolume{Identity: f.Next, Name: a.values["--name"], Active: true, Made: time.Now().Unix()}
	if slices.Contains(args, "--snapshot") {
		of, err := f.at(a.rest[0])
		if err != nil {
			return err
		}
		if a.values["--setactivationskip"] != "n" {
			v.Active = false
		}
		v.Bytes, v.Text, v.Origin = of.Bytes, of.Text, of.Identity
	} else {
		if a.values["--thinpool"] != fakeThin || a.rest[0] != group {
			return fmt.Errorf("Thin pool %s/%s not found", a.rest[0], a.values["--thinpool"])
		}
		if v.Bytes, err = fakeSize(a.values["--virtualsize"]); err != nil {
			return err
		}
	}
	if f.find(v.Name) != nil {
		return fmt.Errorf("Logical Volume %q already exists in volume group %q", v.Name, group)
	}
	if tag := a.values["--addtag"]; tag != "" {
		v.Tags = []string{tag}
	}
	f.Volumes = append(f.Volumes, v)
	return nil
}

func fakeSize(arg string) (int64, error) {
	n, err := strconv.ParseInt(strings.TrimSuffix(arg, "b"), 10, 64)
	return (n + fakeExtent - 1) / fakeExtent * fakeExtent, err
}

func (f *fake) rename(args []string) error {
	a, err := parse(args, "-qq", "")
	if err != nil {
		return err
	}
	if len(a.rest) != 3 || a.rest[0] != group {
		return errors.New("Old and new logical volume names required")
	}
	if f.Busy {
		return fmt.Errorf("Logical volume %s/%s in use", group, a.rest[1])
	}
	if f.find(a.rest[2]) != nil {
		return fmt.Errorf("Logical Volume %q already exists in volume group %q", a.rest[2], group)
	}
	v := f.find(a.rest[1])
	if v == nil {
		return fmt.Errorf("Existing logical volume %q not found in volume group %q", a.rest[1], group)
	}
	v.Name = a.rest[2]
	return nil
}

func (f *fake) extend(args []string) error {
	a, err := parse(args, "-qq --yes", "--size")
	if err != nil {
		return err
	}
	v, err := f.at(a.rest[0])
	if err != nil {
		return err
	}
	size, err := fakeSize(a.values["--size"])
	if err == nil && size <= v.Bytes {
		err = fmt.Errorf("New size given (%d extents) not larger than existing size (%d extents)", size/fakeExtent, v.Bytes/fakeExtent)
	}
	if err == nil {
		v.Bytes = size
	}
	return err
}

func (f *fake) remove(args []string) error {
	a, err := parse(args, "-qq --yes", "")
	if err != nil {
		return err
	}
	v, err := f.at(a.rest[0])
	if err != nil {
		return err
	}
	f.Volumes = slices.DeleteFunc(f.Volumes, func(o *fakeVolume) bool { return o == v })
	return nil
}

func (f *fake) activate(args []string) error {
	a, err := parse(args, "-qq --ignoreactivationskip", "--activate")
	if err != nil {
		return err
	}
	v, err := f.at(a.rest[0])
	if err == nil {
		v.Active = a.values["--activate"] == "y"
	}
	return err
}

func (f *fake) list(args []string) (string, error) {
	a, err := parse(args, "--nosuffix", "--reportformat --units --config -o")
	if err != nil {
		return "", err
	}
	if len(a.rest) != 1 || a.rest[0] != group {
		if !strings.Contains(a.values["--config"], "log/report_command_log=0") {
			return "", errors.New("") // the reason is only in the report
		}
		return "", fmt.Errorf("Volume group %q not found", strings.Join(a.rest, " "))
	}
	rows := []map[string]string{{"lv_name": fakeThin, "lv_size": strconv.Itoa(fakeTotal), "lv_time": "1", "lv_active": "active", "pool_lv": "",
		"origin": "", "data_percent": "1.00", "metadata_percent": "1.00", "zero": "zero", "lv_tags": ""}}
	for _, v := range f.Volumes {
		row := map[string]string{"lv_name": v.Name, "lv_size": strconv.FormatInt(v.Bytes, 10), "lv_time": strconv.FormatInt(v.Made, 10), "lv_active": "",
			"pool_lv": fakeThin, "origin": f.origin(v), "data_percent": "0.00", "metadata_percent": "", "zero": "zero", "lv_tags": strings.Join(v.Tags, ",")}
		if v.Active {
			row["lv_active"] = "active"
		}
		rows = append(rows, row)
	}
	for i, row := range rows {
		row["lv_health_status"] = ""
		asked := map[string]string{}
		for _, column := range strings.Split(a.values["-o"], ",") {
			value, known := row[column]
			if !known {
				return "", fmt.Errorf("Unrecognised field: %s", column)
			}
			asked[column] = value
		}
		rows[i] = asked
	}
	raw, err := json.Marshal(map[string]any{"report": []any{map[string]any{"lv": rows}}})
	return string(raw), err
}

// qemuImg reads files and volumes, and writes volumes.
func (f *fake) qemuImg(args []string) (string, error) {
	a, err := parse(args, "--image-opts -p -n --target-is-zero --target-image-opts --output=json", "-O -t")
	if err != nil {
		return "", err
	}
	_, from, _ := strings.Cut(a.rest[1], "file.filename=")
	text := ""
	if volume, device := strings.CutPrefix(from, "/dev/"); device {
		v, err := f.at(volume)
		if err != nil {
			return "", fmt.Errorf("Could not open '%s': No such file or directory", from)
		}
		text = v.Text
	} else if raw, err := os.ReadFile(from); err != nil {
		return "", fmt.Errorf("Could not open '%s': %w", from, err)
	} else {
		text = strings.TrimRight(string(raw), "\x00")
	}
	switch args[0] {
	case "measure":
		return `{"required": 4096}`, nil
	case "convert":
		_, to, _ := strings.Cut(a.rest[2], "file.filename=/dev/")
		v, err := f.at(to)
		if err != nil {
			return "", err
		}
		v.Text = text
		return "", nil
	}
	return "", fmt.Errorf("no such command '%s'", args[0])
}
