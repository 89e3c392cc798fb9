package vuln_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln/vulntest"
)

const (
	cvssCritical = `"severity":[{"type":"CVSS_V3","score":"CVSS:3.0/AV:N/AC:L/PR:N/UI:N/S:U/C:H/I:H/A:H"}],`
	urgencyLow   = `"ecosystem_specific":{"urgency":"low**"},`
)

// advisory and affected take further members, each with its comma.
func advisory(id, members string, affected ...string) string {
	return fmt.Sprintf(`{%s"affected":[%s],"id":%q}`, members, strings.Join(affected, ","), id)
}

func affected(ecosystem, name, fixed string, members ...string) string {
	return fmt.Sprintf(`{%s"package":{"ecosystem":%q,"name":%q},"ranges":[{"type":"ECOSYSTEM","events":[{"introduced":"0"},{"fixed":%q}]}]}`,
		strings.Join(members, ""), ecosystem, name, fixed)
}

func sampleFeed(t testing.TB) *vuln.Feed {
	return mustBuild(t, vuln.BuildOptions{}, string(vulntest.KEV(today, "CVE-2026-9")),
		advisory("DEBIAN-CVE-2026-1", cvssCritical+`"related":["CVE-2026-9"],`, affected("Debian:13", "openssl", "3.5-2", urgencyLow)),
		advisory("DSA-1", `"upstream":["CVE-2026-1"],`, affected("Debian:13", "openssl", "3.5-2")),
		advisory("GONE", `"withdrawn":"2026-01-01T00:00:00Z",`, affected("Debian:13", "openssl", "9")),
		advisory("OPEN", `"aliases":["CVE-2026-9"],`, affected("Debian:13", "sudo", "<unfixed>")),
		advisory("KERNEL", "", affected("Debian:13", "linux", "6.12.9-2"), affected("Ubuntu:24.04:LTS", "linux-aws", "6.8.0-9.9"),
			affected("AlmaLinux:9", "kernel-core", "5.14-9.el9"), affected("AlmaLinux:9", "kernel-headers", "5.14-9.el9"),
			affected("Rocky Linux:9", "kernel", "0:5.14-9.el9")),
		advisory("RANGES", "", `{"package":{"ecosystem":"Debian:13","name":"xz"},"versions":["9"],"ranges":[{"type":"ECOSYSTEM",
			"events":[{"introduced":"5"},{"last_affected":"6"},{"fixed":"3"},{"introduced":"2"}]}]}`),
		advisory("UBUNTU", `"severity":[{"type":"Ubuntu","score":"high"}],`, affected("Ubuntu:24.04:LTS", "ssh", "2"),
			affected("Ubuntu:Pro:FIPS-updates:24.04:LTS", "ssh", "3+Fips1"), affected("Ubuntu:24.04:LTS", "redis", ""),
			affected("Ubuntu:Pro:24.04:LTS", "redis", "1+esm1")),
		advisory("LSN-1", "", affected("Ubuntu:Pro:24.04:LTS", "linux-aws", "")),
		advisory("ALSA-1", `"summary":"Important: nginx","related":["CVE-2026-2"],`, affected("AlmaLinux:9", "nginx", "1:1.20-2.el9")),
		advisory("ALSA-2", `"summary":"Low: nginx:1.26 update",`, affected("AlmaLinux:9", "nginx", "1:1.26.3-2.module_el9+7+aa"),
			affected("AlmaLinux:9", "nginx", "1:1.26.3-2.module_el9+8+bb")),
		advisory("RLSA-1", cvssCritical, affected("Rocky Linux:9", "lvm2", "9:2.03-2.el9")),
		advisory("ALPINE", "", affected("Alpine:v3.22", "openssl", "3.5.1-r1"), affected("Alpine:v3.12", "openssl", "1.1-r0")))
}

func inventoryOf(t testing.TB, system, lines string) vuln.Inventory {
	t.Helper()
	inv, err := vuln.ReadPackageList(system, strings.NewReader(lines))
	if err != nil {
		t.Fatal(err)
	}
	return inv
}

func outcome(r vuln.Result) string {
	if r.Unknown != "" {
		return "unknown"
	}
	var words []string
	for _, f := range r.Findings {
		words = append(words, fmt.Sprint(f.Advisory, "=", f.Score))
		if f.NeedsReboot {
			words = append(words, "reboot")
		}
	}
	return strings.Join(words, " ")
}

func TestFindingsFollowTheRulesOfEachDistribution(t *testing.T) {
	t.Parallel()
	feed := sampleFeed(t)
	const oldKernel = "linux-image-6.12.9-1-amd64 6.12.9-1 linux-signed-amd64 6.12.9+1\n"
	const kernels = oldKernel + "linux-image-6.12.9-2-amd64 6.12.9-2 linux-signed-amd64 6.12.9+2\nlinux-image-amd64 6.12.9-2"
	const rpmKernels = "kernel-core 5.14-8.el9\nkernel-core 5.14-9.el9\nkernel-headers 5.14-1.el9"
	for _, c := range []struct{ name, system, packages, kernel, want string }{
		{"source name, version and rating", "debian:13", "libssl3 1:9 openssl 3.5-1", "", "DEBIAN-CVE-2026-1=3 DSA-1=3"},
		{"fixed or withdrawn", "debian:13", "openssl 3.5-2", "", ""},
		{"exploited comes first", "debian:13", "linux 6\nsudo 1", "", "OPEN=10 KERNEL=5"},
		{"inside ranges", "debian:13", "xz 2\nxz 6\nxz 9", "", "RANGES=5 RANGES=5 RANGES=5"},
		{"outside ranges", "debian:13", "xz 1\nxz 3\nxz 4\nxz 7", "", ""},
		{"kernel headers", "debian:13", "linux-libc-dev 6.1-1 linux", "", ""},
		{"signed kernel", "debian:13", oldKernel, "", "KERNEL=5"},
		{"newest kernel of an image", "debian:13", kernels, "", ""},
		{"old kernel runs", "debian:13", kernels, "6.12.9-1-amd64", "KERNEL=5 reboot"},
		{"new kernel runs", "debian:13", kernels, "6.12.9-2-amd64", ""},
		{"removed kernel runs", "debian:13", kernels, "6.12.1-1-amd64", "unknown"},
		{"custom kernel runs", "debian:13", oldKernel, "6.18.0-custom", ""},
		{"kernel flavor", "ubuntu:24.04", "linux-image-6.8.0-8-aws 6.8.0-8.8 linux-signed-aws\nlinux-aws-headers-6.8.0-1 6.8.0-1.1 linux-aws",
			"6.8.0-8-aws", "KERNEL=5"},
		{"FIPS fix on a normal system", "ubuntu:24.04", "ssh 2", "", ""},
		{"FIPS package", "ubuntu:24.04", "ssh 2+Fips1", "", "UBUNTU=8"},
		{"Pro fix is missing", "ubuntu:24.04", "redis 1", "", "UBUNTU=8"},
		{"Pro fix is installed", "ubuntu:24.04", "redis 1+esm1", "", ""},
		{"outside of modules", "almalinux:9.4", "nginx.x86_64 1:1.20-1.el9 @appstream", "", "ALSA-1=8"},
		{"own stream", "almalinux:9", "nginx 1:1.26.1-1.module_el9+1+a nginx:1.26:9:c", "", "ALSA-2=3"},
		{"own stream without a label", "almalinux:9", "nginx 1:1.26.1-1.module_el9+1+a", "", "ALSA-2=3"},
		{"other streams", "almalinux:9", "nginx 1:1.24.0-1.module_el9+1+a\nnginx 1:1.18-1.module_el9+1+a nginx:1.18", "", ""},
		{"build of another architecture", "almalinux:9", "nginx 1:1.26.3-2.module_el9+7+aa", "", ""},
		{"RPM kernel", "almalinux:9", rpmKernels, "5.14-8.el9.x86_64", "KERNEL=5 reboot"},
		{"RPM kernel by source", "rocky:9", rpmKernels, "5.14-8.el9.x86_64", "KERNEL=5 reboot"},
		{"source RPM and CVSS", "rocky:9.6", "device-mapper 1.02-1.el9 lvm2 2.03-1.el9\nlvm2 9:2.03-1.el9", "", "RLSA-1=9.8"},
		{"fixed source RPM", "rocky:9", "device-mapper 1.02-2.el9 lvm2 2.03-2.el9", "", ""},
		{"origin, from Windows", "alpine:3.22.1", "\ufeff# list\r\nNAME\tVERSION\r\n\r\nlibssl3\t3.5.1-r0 openssl\r\n", "", "ALPINE=5"},
		{"end of life", "alpine:3.12", "openssl 9-r0", "", "unknown"},
		{"release without advisories", "debian:12", "openssl 9", "", "unknown"},
		{"no packages", "debian:13", "", "", "unknown"},
	} {
		inv := inventoryOf(t, c.system, c.packages)
		inv.Kernel = c.kernel
		if got := outcome(feed.Match(inv, today)); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestUnknownIsNeverClean(t *testing.T) {
	t.Parallel()
	feed := sampleFeed(t)
	fixed := inventoryOf(t, "debian:13", "openssl 9")
	withoutKEV := mustBuild(t, vuln.BuildOptions{}, advisory("CVE-2026-1", "", affected("Debian:13", "openssl", "")))
	for name, result := range map[string]vuln.Result{
		"week-old feed":      feed.Match(fixed, today.Add(api.VulnDataAgeMax)),
		"other distribution": feed.Match(vuln.Inventory{OS: "arch", Packages: fixed.Packages}, today),
		"unstable":           feed.Match(vuln.Inventory{OS: "debian", Packages: fixed.Packages}, today),
		"invalid version": feed.Match(vuln.Inventory{OS: "debian", Version: "13",
			Packages: []vuln.Package{{Name: "xz", Version: "z"}}}, today),
		"possibly exploited": withoutKEV.Match(fixed, today),
	} {
		if result.Unknown == "" {
			t.Errorf("%s: got %+v", name, result)
		}
	}
	for _, line := range []string{"openssl", "openssl latest", "openssl,3.5", `"openssl" 1`, "a 1 b 2 c"} {
		if _, err := vuln.ReadPackageList("debian:13", strings.NewReader(line)); api.CodeOf(err) != api.CodeInvalid {
			t.Errorf("%q: got %v", line, err)
		}
	}
}

func TestAnUpgradeHasEveryFixThatCounts(t *testing.T) {
	t.Parallel()
	got := vuln.Upgrades("debian", []api.VulnFinding{
		{ID: "accepted", Package: "linux", FixedVersion: "11", Score: 9, Accepted: &api.VulnException{}},
		{ID: "unfixed", Package: "zlib", Score: 9},
		{ID: "a", Package: "linux", FixedVersion: "9", Score: 8, NeedsReboot: true},
		{ID: "b", Package: "linux", FixedVersion: "10", Score: 5},
		{ID: "b", Package: "linux", FixedVersion: "10", Score: 5},
	})
	if len(got) != 1 || got[0].FixedVersion != "10" || got[0].Score != 8 || got[0].NeedsReboot ||
		!slices.Equal(got[0].IDs, []string{"a", "b"}) {
		t.Errorf("got %+v", got)
	}
}

func TestTheSBOMHasOnePackageURLForEachPackage(t *testing.T) {
	t.Parallel()
	for _, c := range [][3]string{
		{"debian:13", "g++:amd64 4:14-1 gcc 1.2", "pkg:deb/debian/g%2B%2B@4:14-1?arch=amd64&distro=debian-13&upstream=gcc%401.2"},
		{"rocky:9.6", "vim 2:8-1\nvim 2:8-1", "pkg:rpm/rocky/vim@8-1?distro=rocky-9.6&epoch=2"},
	} {
		raw, err := vuln.SBOM("vm/web", inventoryOf(t, c[0], c[1]), today)
		var sbom struct{ Components []struct{ PURL string } }
		if err != nil || json.Unmarshal(raw, &sbom) != nil || len(sbom.Components) != 2 || sbom.Components[1].PURL != c[2] {
			t.Errorf("got %s, %v; want %s", raw, err, c[2])
		}
	}
}

func FuzzPackageList(f *testing.F) {
	feed := sampleFeed(f)
	f.Add("debian:13", "linux-image-unsigned- 1 linux-signed\nxz 2", "6-amd64")
	f.Add("rocky:9", "kernel 1:1-1.module a:b", ".")
	f.Fuzz(func(_ *testing.T, system, lines, kernel string) {
		inv, _ := vuln.ReadPackageList(system, strings.NewReader(lines))
		inv.Kernel = kernel
		feed.Match(inv, time.Time{})
	})
}

func TestAMistypedFixOrNameHidesNothing(t *testing.T) {
	t.Parallel()
	feed := mustBuild(t, vuln.BuildOptions{}, advisory("DSA-1", "", affected("Debian:13", "openssl", "!!")))
	if found := feed.Find(inventoryOf(t, "debian:13", "OpenSSL 3.5-1")).Findings; len(found) != 1 || !found[0].Scored() {
		t.Errorf("got %+v", found)
	}
}
