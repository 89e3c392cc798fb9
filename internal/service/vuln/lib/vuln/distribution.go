package vuln

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// distribution describes how a distribution publishes its advisories.
type distribution struct {
	id           string // in os-release
	ecosystem    string // in OSV
	format       Format
	releaseParts int // leading numbers of VERSION_ID that name a release
	// endOfLife returns when a release stops getting free security updates. It follows the distribution's release cycle, so that it
	// also covers releases that are newer than this program.
	endOfLife func(major, minor int) time.Time
}

var distributions = []distribution{
	{"almalinux", "AlmaLinux", RPM, 1, enterpriseEndOfLife},
	{"alpine", "Alpine", APK, 2, alpineEndOfLife},
	{"debian", "Debian", Deb, 1, debianEndOfLife},
	{"rocky", "Rocky Linux", RPM, 1, enterpriseEndOfLife},
	{"ubuntu", "Ubuntu", Deb, 2, ubuntuEndOfLife},
}

const supportedText = "almalinux, alpine, debian, rocky, ubuntu"

func lookupDistribution(id string) *distribution {
	for i := range distributions {
		if distributions[i].id == id {
			return &distributions[i]
		}
	}
	return nil
}

// ArchivePath returns the path of a distribution's archive below the URL of OSV or of a mirror; empty if it is not supported.
func ArchivePath(id string) string {
	d := lookupDistribution(id)
	if d == nil {
		return ""
	}
	return "/" + url.PathEscape(d.ecosystem) + "/all.zip"
}

// release returns the release of a version, e.g. 9 for 9.4. It is empty for a development version.
func (d *distribution) release(version string) string {
	const lengthMax = 16
	version = strings.TrimPrefix(version, "v")
	parts := strings.Split(version, ".")
	if len(version) > lengthMax || len(parts) < d.releaseParts || slices.Contains(parts, "") || !consistsOf(version, digits+".") {
		return ""
	}
	return strings.Join(parts[:d.releaseParts], ".")
}

func (d *distribution) supportedUntil(release string) time.Time {
	const numberMax = 999 // keeps the year within what JSON can encode
	majorText, minorText, _ := strings.Cut(release, ".")
	major, _ := strconv.Atoi(majorText)
	minor, _ := strconv.Atoi(minorText)
	return d.endOfLife(min(major, numberMax), min(minor, numberMax))
}

// Editions of Ubuntu that have their own fixes.
const (
	editionPro  = "pro"
	editionFIPS = "fips"
)

// parseEcosystem reads e.g. "Alpine:v3.22" or "Ubuntu:Pro:FIPS-updates:22.04:LTS". The release is empty if it is not supported.
func parseEcosystem(ecosystem string) (d *distribution, release, edition string) {
	name, rest, _ := strings.Cut(ecosystem, ":")
	at := slices.IndexFunc(distributions, func(d distribution) bool { return d.ecosystem == name })
	if at < 0 {
		return nil, "", ""
	}
	d = &distributions[at]
	for part := range strings.SplitSeq(rest, ":") {
		switch {
		case strings.HasPrefix(part, "FIPS"):
			edition = editionFIPS
		case part == "Pro":
			edition = editionPro
		case release == "":
			release = d.release(part)
		}
	}
	return d, release, edition
}

func firstOf(year int, month time.Month) time.Time {
	return time.Date(year, month, 1, 0, 0, 0, 0, time.UTC)
}

// debianEndOfLife includes Debian LTS.
func debianEndOfLife(major, _ int) time.Time {
	if major == 11 {
		return firstOf(2026, time.September)
	}
	return firstOf(2028+2*(major-12), time.July)
}

func ubuntuEndOfLife(year, month int) time.Time {
	if year%2 == 0 && month == 4 {
		return firstOf(2000+year+5, time.June)
	}
	return firstOf(2000+year, time.Month(month+9))
}

func enterpriseEndOfLife(major, _ int) time.Time { return firstOf(2029+3*(major-8), time.June) }

func alpineEndOfLife(major, minor int) time.Time {
	const minorsPerMajor = 100
	return firstOf(2027, time.May+time.Month(6*((major-3)*minorsPerMajor+minor-22)))
}
