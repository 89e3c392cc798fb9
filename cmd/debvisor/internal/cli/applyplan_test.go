//go:build linux

package cli

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// drawnVM is a vm block of a random file.
type drawnVM struct {
	name        string
	disks, nics []string
}

type drawnFile struct {
	random *rand.Rand
	vms    []*drawnVM
	moved  string
	serial int
}

func (f *drawnFile) fresh(prefix string) string {
	f.serial++
	return fmt.Sprint(prefix, f.serial)
}

func (f *drawnFile) network() string { return fmt.Sprint("n", f.random.IntN(3)) }

// edit makes one random edit to a list of blocks, and returns the item that it relabelled, before and after.
func edit[T any](r *rand.Rand, list *[]T, fresh T) (from, to *T) {
	at := r.IntN(len(*list) + 1)
	switch n := r.IntN(5); {
	case at == len(*list) || n == 0:
		if len(*list) < 4 {
			*list = slices.Insert(*list, r.IntN(at+1), fresh)
		}
	case n == 1:
		*list = slices.Delete(*list, at, at+1)
	case n == 2:
		r.Shuffle(len(*list), func(i, j int) { (*list)[i], (*list)[j] = (*list)[j], (*list)[i] })
	default:
		was := (*list)[at]
		(*list)[at] = fresh
		return &was, &fresh
	}
	return nil, nil
}

// change edits the file. Half of the relabellings get a moved block, and it reports whether one did.
func (f *drawnFile) change() (moved bool) {
	f.moved = ""
	block := func(from, to string) {
		if f.random.IntN(2) == 0 {
			f.moved = fmt.Sprintf("moved {\n from = vm.%s\n to = vm.%s\n}\n", from, to)
		}
	}
	vm := f.vms[f.random.IntN(len(f.vms))]
	switch f.random.IntN(5) {
	case 0:
		fresh := &drawnVM{f.fresh("v"), []string{f.fresh("d")}, []string{f.network()}}
		if from, _ := edit(f.random, &f.vms, fresh); from != nil {
			fresh.disks, fresh.nics = (*from).disks, (*from).nics
			block((*from).name, fresh.name)
		} else if len(f.vms) == 0 {
			f.vms = append(f.vms, fresh)
		}
	case 1, 2:
		if from, to := edit(f.random, &vm.disks, f.fresh("d")); from != nil {
			block(vm.name+".disk."+*from, vm.name+".disk."+*to)
		}
	default:
		edit(f.random, &vm.nics, f.network())
	}
	return f.moved != ""
}

func (f *drawnFile) String() string {
	var b strings.Builder
	for _, vm := range f.vms {
		fmt.Fprintf(&b, "vm %q {\n cpus = 1\n memory = \"64MiB\"\n power = \"off\"\n", vm.name)
		for _, d := range vm.disks {
			fmt.Fprintf(&b, " disk %q { size = \"16MiB\" }\n", d)
		}
		for _, n := range vm.nics {
			fmt.Fprintf(&b, " nic { network = %q }\n", n)
		}
		b.WriteString("}\n")
	}
	return b.String() + f.moved
}

// command is a change beside the file. The cluster may refuse it.
func (f *drawnFile) command() []string {
	vm := f.vms[f.random.IntN(len(f.vms))]
	return strings.Fields([]string{
		"vm disk attach " + vm.name + " " + f.fresh("x") + " --size 16MiB --no-wait",
		"vm nic attach " + vm.name + " " + f.network() + " --no-wait",
		"vm nic detach " + vm.name + " " + f.network() + " --no-wait",
		"vm disk rename " + vm.name + " " + append(vm.disks[:len(vm.disks):len(vm.disks)], "none")[0] + " " + f.fresh("x"),
		"vm rename " + vm.name + " " + f.fresh("w"),
	}[f.random.IntN(5)])
}

func TestThePlanNamesEveryLostVolumeAndAddress(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	for n := range 3 {
		u.must(fmt.Sprintf("network create n%d --driver nat --subnet 10.77.%d.0/24", n, n))
	}
	f := &drawnFile{random: rand.New(rand.NewPCG(18, 1)), vms: []*drawnVM{{"web", []string{"root", "data"}, []string{"n0", "n1"}}}}
	dir, seen := t.TempDir(), map[string]int{}
	for round := range 70 {
		commanded := round > 0 && f.random.IntN(4) == 0 && u.run(t, f.command()...).status == statusDone
		moved := round > 0 && f.change()
		file := " --prune --set drawn -f " + writeIn(t, dir, "drawn.hcl", f.String())
		before, plan := u.contents(), u.must("plan"+file).out
		u.must("apply --no-wait" + file)
		after := u.contents()
		fail := func(format string, args ...any) {
			t.Fatalf("round %d: %s\n%s\n%s", round, fmt.Sprintf(format, args...), f, plan)
		}
		deleted := 0
		for id, key := range before.volumes {
			if _, kept := after.volumes[id]; !kept {
				deleted++
				_, name, _ := strings.Cut(key, "-") // a moved block may have changed the rest
				if !strings.Contains(plan, "- volume "+key+"\n") && (!moved || !strings.Contains(plan, name+"\n    goes")) {
					fail("volume %s was deleted", key)
				}
			}
		}
		if strings.Count(plan, "- volume ") != deleted || deleted > 0 && (strings.Contains(plan, " 0 to delete") || moved && !commanded) {
			fail("%d volumes were deleted", deleted)
		}
		seen["deleted"], seen["renamed"] = seen["deleted"]+deleted, seen["renamed"]+strings.Count(plan, "to rename")
		for id, nics := range after.nics {
			had, existed := before.nics[id]
			was, is := identities(had), identities(nics)
			for _, one := range slices.Concat(was, is) {
				if existed && slices.Contains(was, one) != slices.Contains(is, one) {
					if seen["readdressed"]++; !strings.Contains(plan, `"`+one[strings.LastIndex(one, " ")+1:]+`"`) {
						fail("%s changed", one)
					}
				}
			}
			for _, n := range nics {
				if a, b := onNetwork(had, n.Network), onNetwork(nics, n.Network); a != nil && b != nil && !slices.Equal(a, b) {
					fail("the interface on %s was %v and is %v", n.Network, a, b)
				}
			}
		}
		u.says("plan"+file, "0 to create, 0 to update, 0 to delete")
	}
	if seen["deleted"] < 10 || seen["renamed"] < 3 || seen["readdressed"] < 10 {
		t.Errorf("the edits were too tame: %v", seen)
	}
}
