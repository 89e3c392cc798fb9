package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// ImageViolation is an unmet requirement signed_image or max_score.
type ImageViolation struct {
	Requirement string
	Reason      string
	Unknown     bool       // the score is unknown, and not too high
	Image       *api.Image // nil: it is about the guest, or a disk without an image
}

// medium is a disk, drive or kernel that a VM gets its software from.
type medium struct {
	name   string // e.g. "disk root"
	key    string // identifies it between two revisions of the VM
	image  *api.Image
	boots  bool
	scored bool
}

// mediaOf omits data disks without an image, and drives that the VM does not boot from.
func mediaOf(r Reader, vm *api.VM) (media []medium) {
	addImage := func(name, image string, scored bool) {
		if image != "" {
			media = append(media, medium{name: name, key: "image/" + image, image: ImageFor(r, vm.Tenant, image), boots: true, scored: scored})
		}
	}
	boot := vm.BootDisk()
	for _, d := range vm.Disks {
		m := medium{name: "disk " + d.Name, boots: d.BootOrder > 0 || boot != nil && boot.Name == d.Name, scored: true}
		if v := Volumes.Get(r, api.Key(vm.Tenant, d.Volume)); v != nil {
			m.key = v.ID
			m.image = OriginOf(r, v)
		}
		if m.boots || m.image != nil {
			media = append(media, m)
		}
	}
	for _, c := range vm.CDROMs {
		if c.BootOrder > 0 || boot == nil {
			addImage("drive "+c.Name, c.Image, true)
		}
	}
	if vm.Boot != nil {
		addImage("the kernel", vm.Boot.Kernel, len(media) == 0)
		addImage("the initrd", vm.Boot.Initrd, false)
	}
	if len(media) == 0 || slices.ContainsFunc(vm.NICs, func(n api.NIC) bool { return n.BootOrder > 0 }) {
		media = append(media, medium{name: "its operating system", key: "none", boots: true, scored: true})
	}
	return media
}

func (m medium) String() string {
	if m.image.Name == "" {
		return "the deleted image of " + m.name
	}
	return "image " + m.image.Name
}

func unsignedMedia(r Reader, tenant string, media []medium, now time.Time) (found []ImageViolation) {
	for _, m := range media {
		v := ImageViolation{Requirement: api.RequireSignedImage, Image: m.image}
		switch {
		case m.image == nil:
			v.Reason = m.name + " does not come from a known image"
		case !ImageSigned(r, tenant, m.image, now):
			v.Reason = m.String() + " is in no approved app of a valid signed catalog"
		default:
			continue
		}
		found = append(found, v)
	}
	return found
}

func vulnerableMedia(r Reader, rule *api.ComplianceRule, media []medium, now time.Time) (found []ImageViolation) {
	for _, m := range media {
		if !m.scored {
			continue
		}
		if m.image == nil {
			found = append(found, ImageViolation{Requirement: api.RequireMaxScore, Unknown: true,
				Reason: "the score is unknown: " + m.name + " does not come from a known image"})
			continue
		}
		summary := VulnSummaryOf(r, api.KindImage, m.image.ID)
		if summary != nil && summary.NoSystem && !m.boots {
			continue
		}
		if v := scoreViolation(r, rule, m.String(), summary, now); v != nil {
			v.Image = m.image
			found = append(found, *v)
		}
	}
	return found
}

func scoreViolation(r Reader, rule *api.ComplianceRule, subject string, s *api.VulnSummary, now time.Time) *ImageViolation {
	score := scoreOf(r, s, slices.Concat(VulnSettings(r).Accept, rule.Accept), now)
	v := &ImageViolation{Requirement: api.RequireMaxScore, Unknown: score.Score == nil}
	switch {
	case v.Unknown:
		v.Reason = fmt.Sprintf("the score of %s is unknown: %s", subject, score.Reason)
	case !score.Exceeds(*rule.MaxScore):
		return nil
	case score.Worst == "":
		v.Reason = fmt.Sprintf("%s has the score %.1f, above %v", subject, *score.Score, *rule.MaxScore)
	default:
		v.Reason = fmt.Sprintf("%s has the score %.1f for %s, above %v", subject, *score.Score, score.Worst, *rule.MaxScore)
	}
	return v
}

func guestViolation(r Reader, rule *api.ComplianceRule, vm *api.VM, now time.Time) *ImageViolation {
	return scoreViolation(r, rule, "the guest", VulnSummaryOf(r, api.KindVM, vm.ID), now)
}

// ImageViolations judges an existing VM, whether or not the rule selects it. Its own score counts. An unknown one is a
// violation, and is listed after the images whose score is too high.
func ImageViolations(r Reader, rule *api.ComplianceRule, vm *api.VM, now time.Time) (found []ImageViolation) {
	if slices.Contains(rule.Require, api.RequireSignedImage) {
		found = unsignedMedia(r, vm.Tenant, mediaOf(r, vm), now)
	}
	if rule.MaxScore == nil {
		return found
	}
	guest := guestViolation(r, rule, vm, now)
	if guest == nil {
		return found
	}
	if guest.Unknown {
		images := vulnerableMedia(r, rule, mediaOf(r, vm), now)
		found = append(found, slices.DeleteFunc(images, func(v ImageViolation) bool { return v.Unknown })...)
	}
	return append(found, *guest)
}

// newImageViolations judges the media that a VM gains, so that no finding blocks its other edits. A VM that a rule selects for
// the first time is judged in full, by its own score if that is known. was is nil for a new VM.
func newImageViolations(tx *Tx, rule *api.ComplianceRule, was, vm *api.VM) (found []ImageViolation) {
	signed := slices.Contains(rule.Require, api.RequireSignedImage)
	if !signed && rule.MaxScore == nil {
		return nil
	}
	judged := mediaOf(tx, vm)
	gained := gainedMedia(tx, was, judged)
	selected := was != nil && rule.Covers(was)
	if selected {
		judged = gained
	}
	if signed {
		found = unsignedMedia(tx, vm.Tenant, judged, tx.Time)
	}
	if rule.MaxScore == nil {
		return found
	}
	if was != nil && !selected {
		guest := guestViolation(tx, rule, vm, tx.Time)
		if guest == nil { // its scan covers only what it has booted from
			judged = slices.DeleteFunc(judged, func(m medium) bool { return m.boots && !slices.Contains(gained, m) })
		} else if !guest.Unknown {
			return append(found, *guest)
		}
	}
	return append(found, vulnerableMedia(tx, rule, judged, tx.Time)...)
}

// gainedMedia includes a data disk that becomes a boot disk.
func gainedMedia(tx *Tx, was *api.VM, media []medium) []medium {
	if was == nil {
		return media
	}
	former := *was
	former.Disks = slices.Clone(was.Disks)
	for i, d := range former.Disks {
		former.Disks[i].Volume = currentVolumeName(tx, api.Key(was.Tenant, d.Volume))
	}
	had := mediaOf(tx, &former)
	return slices.DeleteFunc(slices.Clone(media), func(m medium) bool {
		return slices.ContainsFunc(had, func(old medium) bool { return old.key == m.key && (old.boots || !m.boots) })
	})
}

// currentVolumeName follows a volume through the renames of this entry. It is empty if the entry has deleted the volume.
func currentVolumeName(tx *Tx, key string) string {
	v := Volumes.Get(tx, key)
	if at, edited := tx.changed(rowRef{api.KindVolume, key}); edited {
		v, _ = sides[api.Volume](tx.changes[at])
	}
	if v != nil {
		v = first(Volumes.By(tx, "id_of", v.ID))
	}
	if v == nil {
		return ""
	}
	return v.Name
}

// advise adds the next step to the refusal of a VM.
func (v ImageViolation) advise(tx *Tx, tenant string, refusal *api.Error) *api.Error {
	flag := ""
	if tenant != api.DefaultTenant {
		flag = " --tenant " + tenant
	}
	switch {
	case v.Requirement == api.RequireSignedImage:
		return refusal.Do("use an image of a signed catalog; see: debvisor app search%s", flag)
	case v.Unknown && VulnFeedOf(tx).Image == "":
		return refusal.Do("ask an admin to run: debvisor vuln feed update")
	case v.Image == nil || v.Image.Name == "":
		return refusal.Do("use a scanned image, or update and scan the VM before the rule selects it")
	case v.Unknown:
		return refusal.On(api.KindImage, keyOf(&v.Image.Meta)).At(api.FieldImageScan).
			Do("import the image, and then run: debvisor vuln scan image/%s%s", v.Image.Name, flag)
	}
	return refusal.Do("use a newer image, or ask an admin to accept the findings of: debvisor vuln show image/%s%s", v.Image.Name, flag)
}

// AddViolations completes a finding.
func AddViolations(f *api.ComplianceFinding, violations []ImageViolation) {
	for _, v := range violations {
		if !slices.Contains(f.Missing, v.Requirement) {
			f.Missing = append(f.Missing, v.Requirement)
		}
		if !slices.Contains(f.Reasons, v.Reason) {
			f.Reasons = append(f.Reasons, v.Reason)
		}
	}
}
