package vuln

import (
	"cmp"
	"encoding/json"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
)

type sbomDocument struct {
	Format     string          `json:"bomFormat"`
	Spec       string          `json:"specVersion"`
	Serial     string          `json:"serialNumber"`
	Version    int             `json:"version"`
	Metadata   sbomMetadata    `json:"metadata"`
	Components []sbomComponent `json:"components"`
}

type sbomMetadata struct {
	Timestamp string                     `json:"timestamp"`
	Tools     map[string][]sbomComponent `json:"tools"`
	Component sbomComponent              `json:"component"`
}

type sbomComponent struct {
	Ref     string `json:"bom-ref,omitempty"`
	Type    string `json:"type"`
	Name    string `json:"name"`
	Version string `json:"version,omitempty"`
	PURL    string `json:"purl,omitempty"`
}

// SBOM returns the inventory of the named object as CycloneDX 1.6 JSON.
func SBOM(name string, inv Inventory, collected time.Time) ([]byte, error) {
	components := []sbomComponent{{Ref: "os", Type: "operating-system", Name: inv.OS, Version: inv.Version}}
	for _, p := range inv.Packages {
		purl := packageURL(inv, p)
		components = append(components, sbomComponent{Ref: purl, Type: "library", Name: p.Name, Version: p.Version, PURL: purl})
	}
	slices.SortFunc(components, func(a, b sbomComponent) int { return strings.Compare(a.Ref, b.Ref) })
	return json.MarshalIndent(sbomDocument{Format: "CycloneDX", Spec: "1.6", Serial: uuid.New().URN(), Version: 1,
		Metadata: sbomMetadata{
			Timestamp: collected.UTC().Format(time.RFC3339),
			Tools:     map[string][]sbomComponent{"components": {{Type: "application", Name: "debvisor"}}},
			Component: sbomComponent{Type: "platform", Name: name},
		},
		Components: slices.CompactFunc(components, func(a, b sbomComponent) bool { return a.Ref == b.Ref }),
	}, "", "  ")
}

// packageURL names the source package in the qualifier "upstream", as Syft does, so that other scanners can match it.
func packageURL(inv Inventory, p Package) string {
	format := Format("generic")
	if d := lookupDistribution(inv.OS); d != nil {
		format = d.format
	}
	epoch := ""
	upstream := p.Source
	switch {
	case format == RPM:
		epoch, _, _ = splitVersion(p.Version)
		p.Version = withoutEpoch(p.Version)
		if upstream != "" {
			upstream += "-" + cmp.Or(p.SourceVersion, p.Version) + ".src.rpm"
		}
	case p.SourceVersion != "" && p.SourceVersion != p.Version:
		upstream = cmp.Or(p.Source, p.Name) + "@" + p.SourceVersion
	case upstream == p.Name:
		upstream = ""
	}
	purl := "pkg:" + string(format) + "/" + purlEscape(inv.OS) + "/" + purlEscape(p.Name) + "@" + purlEscape(p.Version)
	separator := "?"
	for _, qualifier := range [][2]string{{"arch", p.Arch}, {"distro", strings.TrimSuffix(inv.OS+"-"+inv.Version, "-")},
		{"epoch", strings.TrimLeft(epoch, "0")}, {"rpmmod", p.Module}, {"upstream", upstream}} {
		if qualifier[1] != "" {
			purl += separator + qualifier[0] + "=" + purlEscape(qualifier[1])
			separator = "&"
		}
	}
	return purl
}

func purlEscape(s string) string {
	return strings.ReplaceAll(strings.ReplaceAll(url.QueryEscape(s), "+", "%20"), "%3A", ":")
}
