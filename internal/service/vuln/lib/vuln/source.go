package vuln

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

const (
	day = 24 * time.Hour
	// A source whose newest entry was older than quietMax when it was fetched is an old copy, and is valid for oldCopyValidity.
	quietMax        = 21 * day
	kevQuietMax     = 45 * day // CISA has added nothing for as long as 26 days
	oldCopyValidity = day
	// ClockSkewMax is how far in the future a date in a feed may be.
	ClockSkewMax = day

	imagePrefix = "vuln-feed-"
	imageLabel  = "vuln-feed"
)

// IsOldCopy reports whether a source was already out of date when it was downloaded or imported.
func IsOldCopy(s api.VulnFeedSource) bool {
	limit := quietMax
	if s.Name == api.VulnSourceKEV {
		limit = kevQuietMax
	}
	return !s.NewestAt.IsZero() && s.FetchedAt.Sub(s.NewestAt) > limit
}

// ValidUntil returns when the scores that depend on a source become unknown.
func ValidUntil(s api.VulnFeedSource) time.Time {
	if IsOldCopy(s) {
		return s.FetchedAt.Add(oldCopyValidity)
	}
	return s.FetchedAt.Add(api.VulnDataAgeMax)
}

// AgeWarning describes a source that has expired or is an old copy. It is empty for a current one.
func AgeWarning(s api.VulnFeedSource, now time.Time) string {
	until := ValidUntil(s).UTC()
	switch {
	case !now.Before(until):
		return fmt.Sprintf("the %s feed has been out of date since %s", s.Name, until.Format(time.DateOnly))
	case IsOldCopy(s):
		return fmt.Sprintf("the %s feed has nothing newer than %s, so scores may be too low; they become unknown at %s",
			s.Name, s.NewestAt.Format(time.DateOnly), until.Format(time.RFC3339))
	}
	return ""
}

// NoKEVWarning is the warning for a feed without the KEV list.
const NoKEVWarning = "the feed lacks CISA's list of exploited vulnerabilities (KEV), so scores may be too low"

// FindSource returns the source of that name, or nil.
func FindSource(sources []api.VulnFeedSource, name string) *api.VulnFeedSource {
	for i := range sources {
		if sources[i].Name == name {
			return &sources[i]
		}
	}
	return nil
}

// CheckReplacement refuses sources that would hide findings: missing, older or much smaller ones.
func CheckReplacement(stored, next []api.VulnFeedSource, now time.Time) error {
	for _, old := range stored {
		if problem := replacementProblem(old, FindSource(next, old.Name), now); problem != "" {
			return api.Errorf(api.CodeConflict, "the new %s feed %s", old.Name, problem).
				Do("download it again, or repeat with --force to replace the stored feed anyway").
				Unless("force", "download it again, or replace the stored feed anyway")
		}
	}
	return nil
}

func replacementProblem(old api.VulnFeedSource, next *api.VulnFeedSource, now time.Time) string {
	switch {
	case next == nil:
		return "is missing"
	case next.NewestAt.Before(old.NewestAt):
		return fmt.Sprintf("ends at %s, before the stored one (%s)", next.NewestAt.Format(time.RFC3339), old.NewestAt.Format(time.RFC3339))
	case next.Advisories < old.Advisories/2:
		return fmt.Sprintf("has only %d entries, and the stored one has %d", next.Advisories, old.Advisories)
	}
	d := lookupDistribution(old.Name)
	for _, release := range old.Releases {
		if d != nil && !slices.Contains(next.Releases, release) && now.Before(d.supportedUntil(release)) {
			return "lacks release " + release
		}
	}
	return ""
}

// NewImage describes the image that stores a feed file.
func NewImage(sha256 string, sizeBytes int64) *api.Image {
	meta := api.Meta{Tenant: api.DefaultTenant, Name: imagePrefix + strings.ToLower(rand.Text()[:8]),
		Labels: map[string]string{imageLabel: "true"}}
	return &api.Image{Meta: meta, Format: api.FormatRaw, SHA256: sha256, SizeBytes: sizeBytes,
		Description: "Vulnerability feed; each update replaces it"}
}

// IsFeedImage recognizes an image of NewImage, whether or not it is the current feed.
func IsFeedImage(image *api.Image) bool {
	return image.Tenant == api.DefaultTenant && strings.HasPrefix(image.Name, imagePrefix) && image.Labels[imageLabel] != ""
}
