package vuln

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Format is a package format, named by its type in package URLs.
type Format string

// The supported package formats.
const (
	Deb Format = "deb"
	RPM Format = "rpm"
	APK Format = "apk"
)

const (
	digits  = "0123456789"
	letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
)

var apkSyntax = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^\d+(\.\d+)*[a-z]?(_(alpha|beta|pre|rc|cvs|svn|git|hg|p)\d*)*(~[0-9a-f]+)?(-r\d+)?$`)
})

// Valid reports whether a version has the syntax of the format.
func (f Format) Valid(version string) bool {
	if f == APK {
		return apkSyntax().MatchString(version)
	}
	epoch, upstream, release := splitVersion(version)
	if upstream == "" || version[0] == ':' || strings.HasSuffix(version, "-") || !consistsOf(epoch, digits) {
		return false
	}
	if f == RPM {
		const allowed = digits + letters + "._+~^"
		return strings.ContainsAny(version, digits) && consistsOf(upstream, allowed) && consistsOf(release, allowed)
	}
	return isDigit(upstream[0]) && consistsOf(upstream, digits+letters+".+~-:") && consistsOf(release, digits+letters+".+~")
}

// Compare orders two versions as the package manager does, and returns -1, 0 or 1. It accepts any text and does not allocate.
func (f Format) Compare(a, b string) int {
	if f == APK {
		return compareAPK(a, b)
	}
	compare := compareDebPart
	if f == RPM {
		compare = compareRPMPart
	}
	epochA, upstreamA, releaseA := splitVersion(a)
	epochB, upstreamB, releaseB := splitVersion(b)
	if order := compareNumbers(epochA, epochB); order != 0 {
		return order
	}
	if order := compare(skipCommon(upstreamA, upstreamB)); order != 0 {
		return order
	}
	return compare(skipCommon(releaseA, releaseB))
}

// skipCommon removes the common beginning of two versions, up to its last dot.
func skipCommon(a, b string) (string, string) {
	from := 0
	for i := 0; i < len(a) && i < len(b) && a[i] == b[i]; i++ {
		if a[i] == '.' {
			from = i + 1
		}
	}
	return a[from:], b[from:]
}

func splitVersion(version string) (epoch, upstream, release string) {
	if before, after, found := strings.Cut(version, ":"); found {
		epoch = before
		version = after
	}
	if at := strings.LastIndexByte(version, '-'); at >= 0 {
		return epoch, version[:at], version[at+1:]
	}
	return epoch, version, ""
}

func withoutEpoch(version string) string { return version[strings.IndexByte(version, ':')+1:] }

// compareDebPart follows the sorting algorithm of deb-version(7).
func compareDebPart(a, b string) int {
	for a != b {
		weight := debWeight(a)
		if order := cmp.Compare(weight, debWeight(b)); order != 0 {
			return order
		}
		if weight != 0 {
			a = a[1:]
			b = b[1:]
			continue
		}
		if order := compareNumbers(take(&a, isDigit), take(&b, isDigit)); order != 0 {
			return order
		}
	}
	return 0
}

// debWeight ranks the first character: a tilde, then a digit or the end, then letters, then all others.
func debWeight(s string) int {
	switch {
	case s == "" || isDigit(s[0]):
		return 0
	case s[0] == '~':
		return -1
	case isLetter(s[0]):
		return int(s[0])
	}
	return int(s[0]) + 256
}

// Types of the segments of an RPM version, from oldest to newest.
const (
	rpmTilde = iota
	rpmEnd
	rpmCaret
	rpmWord
	rpmNumber
)

func compareRPMPart(a, b string) int {
	for a != b {
		typeA, textA := takeRPMSegment(&a)
		typeB, textB := takeRPMSegment(&b)
		order := strings.Compare(textA, textB)
		if typeA == rpmNumber {
			order = compareNumbers(textA, textB)
		}
		if typeA != typeB || order != 0 {
			return cmp.Or(cmp.Compare(typeA, typeB), order)
		}
	}
	return 0
}

func takeRPMSegment(s *string) (int, string) {
	for *s != "" {
		first := (*s)[0]
		switch {
		case isDigit(first):
			return rpmNumber, take(s, isDigit)
		case isLetter(first):
			return rpmWord, take(s, isLetter)
		}
		*s = (*s)[1:]
		switch first {
		case '~':
			return rpmTilde, ""
		case '^':
			return rpmCaret, ""
		}
	}
	return rpmEnd, ""
}

// Types of the segments of an apk version, from oldest to newest. See apk-package(5).
const (
	apkPrerelease = iota
	apkEnd
	apkBuild
	apkHash
	apkNumber // the first number, or that of a suffix
	apkPatch
	apkLetter
	apkComponent
)

var apkPatchSuffixes = []string{"cvs", "svn", "git", "hg", "p"}

func compareAPK(a, b string) int {
	for a != b {
		typeA, textA := takeAPKSegment(&a)
		typeB, textB := takeAPKSegment(&b)
		order := strings.Compare(textA, textB) // alpha, beta, pre and rc are in alphabetical order
		fraction := strings.HasPrefix(textA, "0") || strings.HasPrefix(textB, "0")
		switch {
		case typeA != typeB:
			order = cmp.Compare(typeA, typeB)
		case typeA == apkPatch:
			order = cmp.Compare(slices.Index(apkPatchSuffixes, textA), slices.Index(apkPatchSuffixes, textB))
		case typeA == apkNumber, typeA == apkBuild, typeA == apkComponent && !fraction:
			order = compareNumbers(textA, textB)
		}
		if order != 0 {
			return order
		}
	}
	return 0
}

func takeAPKSegment(s *string) (int, string) {
	switch {
	case *s == "":
		return apkEnd, ""
	case isDigit((*s)[0]):
		return apkNumber, take(s, isDigit)
	}
	first := (*s)[:1]
	*s = (*s)[1:]
	switch first {
	case ".":
		return apkComponent, take(s, isDigit)
	case "~":
		return apkHash, take(s, func(c byte) bool { return c != '-' })
	case "-":
		take(s, isLetter)
		return apkBuild, take(s, isDigit)
	case "_":
		suffix := take(s, isLetter)
		if slices.Contains(apkPatchSuffixes, suffix) {
			return apkPatch, suffix
		}
		return apkPrerelease, suffix
	}
	return apkLetter, first
}

// compareNumbers compares decimal numbers of any length. An empty one is zero.
func compareNumbers(a, b string) int {
	a = strings.TrimLeft(a, "0")
	b = strings.TrimLeft(b, "0")
	if len(a) != len(b) {
		return cmp.Compare(len(a), len(b))
	}
	return strings.Compare(a, b)
}

// take removes and returns the leading characters of a class.
func take(s *string, class func(byte) bool) string {
	end := 0
	for end < len(*s) && class((*s)[end]) {
		end++
	}
	taken := (*s)[:end]
	*s = (*s)[end:]
	return taken
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isLetter(c byte) bool { return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' }

func consistsOf(s, allowed string) bool { return strings.TrimLeft(s, allowed) == "" }
