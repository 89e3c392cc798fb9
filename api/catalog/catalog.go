// Package catalog lists the official cloud images that a VM can name without importing them first.
package catalog

// Entry is a cloud image for x86-64, as its publisher offers it.
type Entry struct {
	Name     string `json:"name"`     // e.g. debian-13
	Title    string `json:"title"`    // e.g. Debian 13 (trixie)
	User     string `json:"user"`     // the image's default account
	URL      string `json:"url"`      // of the image
	Checksum string `json:"checksum"` // URL of the publisher's checksum file
}

// Catalog is the list of built-in images.
type Catalog struct {
	Items []Entry `json:"items"`
}

// All returns every entry.
func All() []Entry {
	const debian = "https://cloud.debian.org/images/cloud/trixie/latest/"
	return []Entry{{"debian-13", "Debian 13 (trixie)", "debian", debian + "debian-13-generic-amd64.qcow2", debian + "SHA512SUMS"}}
}
