package api

import (
	"cmp"
	"net/url"
	"path"
)

// An image with a Checksum is declared by its source file, which may be compressed or in another format. The node
// that imports the source records Format, SHA256 and SizeBytes of the file that it stores.

// Imported reports whether Format and SHA256 of the stored file are known.
func (i *Image) Imported() bool { return i.SHA256 != "" }

// SourceChecksum is the checksum of the source file as "ALGORITHM:HEX", or the URL of a checksum file.
func (i *Image) SourceChecksum() string { return cmp.Or(i.Checksum, DigestSHA256+":"+i.SHA256) }

// SourceSize is the declared length of the source file in bytes, or 0.
func (i *Image) SourceSize() int64 {
	if i.Checksum != "" {
		return i.SourceBytes
	}
	return i.SizeBytes
}

// UploadSize is the length in bytes that an upload must have; 0: any. An imported image takes its source or an
// exported copy, whose lengths differ.
func (i *Image) UploadSize() int64 {
	if i.Checksum != "" && i.Imported() {
		return 0
	}
	return i.SourceSize()
}

// UploadDigests lists the known checksums of the files that an upload may be: the stored file and its source. The list is
// not complete if only a checksum file describes the source.
func (i *Image) UploadDigests() (digests []Digest, complete bool) {
	source, complete := ParseDigest(i.SourceChecksum())
	if complete {
		digests = append(digests, source)
	}
	if i.Imported() && i.SHA256 != source.Hex {
		digests = append(digests, Digest{Algorithm: DigestSHA256, Hex: i.SHA256})
	}
	return digests, complete
}

// SourceName is the file name at the end of URL, as a checksum file lists it; empty without a URL.
func (i *Image) SourceName() string {
	u, err := url.Parse(i.URL)
	if err != nil || i.URL == "" {
		return ""
	}
	return path.Base("/" + u.Path)
}

// Normalize rewrites the accepted spellings to the stored form, which is that of cluster version 1 wherever that can
// express the image. It runs before Validate, and never inside Apply.
func (i *Image) Normalize() {
	if d, ok := ParseDigest(i.SHA256); ok && d.Algorithm == DigestSHA256 {
		i.SHA256 = d.Hex
		if i.Checksum == "" && i.Format == "" {
			i.Checksum, i.SHA256 = d.String(), ""
		}
	}
	d, literal := ParseDigest(i.Checksum)
	if literal {
		i.Checksum = d.String()
	}
	if i.Checksum == "" || i.Imported() {
		return
	}
	if i.SourceBytes == 0 {
		i.SourceBytes, i.SizeBytes = i.SizeBytes, 0
	}
	if d.Algorithm == DigestSHA256 && i.Format != "" && i.SizeBytes == 0 && (i.URL != "" || i.SourceBytes > 0) {
		i.SHA256, i.SizeBytes, i.Checksum, i.SourceBytes = d.Hex, i.SourceBytes, "", 0
	}
}

// KeepImported copies what the import recorded from have, if i declares the same source. A declaration that is
// applied again then changes nothing.
func (i *Image) KeepImported(have *Image) {
	if i.Checksum == "" && have.Checksum == "" || !have.Imported() || i.SourceChecksum() != have.SourceChecksum() {
		return
	}
	otherFile := i.Checksum != "" && i.Imported() && i.SHA256 != have.SHA256
	otherFormat := i.Format != "" && i.Format != have.Format
	otherSize := i.SourceSize() != 0 && have.SourceSize() != 0 && i.SourceSize() != have.SourceSize()
	if !otherFile && !otherFormat && !otherSize {
		i.Format, i.SHA256, i.SizeBytes, i.Checksum, i.SourceBytes = have.Format, have.SHA256, have.SizeBytes, have.Checksum, have.SourceBytes
	}
}

// NeedsVersion implements Versioned.
func (i *Image) NeedsVersion() (uint32, string) {
	if i.Checksum == "" {
		return 0, ""
	}
	return 2, "an image that is not declared with both format and sha256"
}

// checkSource is the part of Validate for an image with a Checksum.
func (i *Image) checkSource(p *problems) {
	var asURL problems
	checkImageURL(&asURL, i.Checksum)
	if d, ok := ParseDigest(i.Checksum); (!ok || d.String() != i.Checksum) && asURL.err() != nil {
		// The value is not repeated: a URL may hold a password.
		_ = p.add("checksum", "is neither a checksum nor a URL").
			Allow("SHA-256 (64 hexadecimal digits), SHA-512 (128), or the https URL of a checksum file")
	}
	if i.SourceBytes < 0 || i.SourceBytes > ImageSizeMax {
		_ = p.add("source_bytes", "is %d", i.SourceBytes).Allow("at most %d", ImageSizeMax)
	}
	if i.Imported() {
		i.checkFile(p)
		return
	}
	checkOneOf(p, "format", i.Format, "", FormatQCOW2, FormatRaw)
	if i.SizeBytes != 0 {
		_ = p.add("size_bytes", "is set, but the import determines it").Allow("the length of the source file in source_bytes")
	}
}
