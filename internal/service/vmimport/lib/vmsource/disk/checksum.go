package disk

import (
	"context"
	"crypto/sha1" //nolint:gosec // OVF 1.0 manifests use it
	"crypto/sha256"
	"crypto/sha512"
	"encoding"
	"encoding/hex"
	"errors"
	"hash"
)

// Checksum hashes a file as a copy reads it, and reads only the skipped parts itself.
type Checksum struct {
	file   file
	hash   hash.Hash
	at     int64
	buffer []byte
}

// NewHash returns the hash SHA1, SHA512 or, by default, SHA256.
func NewHash(algorithm string) hash.Hash {
	switch algorithm {
	case "SHA1":
		return sha1.New() //nolint:gosec // the manifest decides
	case "SHA512":
		return sha512.New()
	}
	return sha256.New()
}

// NewChecksum starts a checksum with an algorithm of NewHash.
func NewChecksum(name string, content Content, algorithm string) *Checksum {
	return &Checksum{file: file{name: name, content: content}, hash: NewHash(algorithm)}
}

// Sum reads the rest of the file, and returns its checksum in hexadecimal.
func (c *Checksum) Sum(ctx context.Context) (string, error) {
	if err := c.follow(ctx, nil, c.file.size()); err != nil {
		return "", err
	}
	return hex.EncodeToString(c.hash.Sum(nil)), nil
}

func (c *Checksum) follow(ctx context.Context, p []byte, at int64) error {
	for c.at < at {
		end := min(at, c.at+ExtentBytesMax)
		start, _, err := c.file.nextData(c.at, end)
		if err != nil {
			return err
		}
		c.buffer = resize(c.buffer, end-c.at)
		clear(c.buffer[:start-c.at])
		if _, err := c.file.readStored(ctx, c.buffer[start-c.at:], start, false); err != nil {
			return err
		}
		c.hash.Write(c.buffer)
		c.at = end
	}
	if end := at + int64(len(p)); end > c.at {
		c.hash.Write(p[c.at-at:])
		c.at = end
	}
	return nil
}

func (c *Checksum) save(to *Checkpoint) (err error) {
	if m, ok := c.hash.(encoding.BinaryMarshaler); ok {
		to.HashedBytes = c.at
		to.Hash, err = m.MarshalBinary()
	}
	return err
}

func (c *Checksum) restore(from Checkpoint) error {
	if len(from.Hash) == 0 {
		return nil
	}
	m, ok := c.hash.(encoding.BinaryUnmarshaler)
	if !ok || from.HashedBytes < 0 {
		return errors.New("invalid checkpoint")
	}
	c.at = from.HashedBytes
	return m.UnmarshalBinary(from.Hash)
}
