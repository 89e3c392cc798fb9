// Package leaks finds secrets where none may be. Values that tests use as secrets
// have the word "canary" in them; keys, sessions, tickets and join tokens, which debvisor
// makes itself, are known by their form, and so are private keys where they are printed.
// The test runner (e2e/tier) looks through all
// that is printed, and the harness of the clusters through what their nodes leave.
package leaks

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const (
	// LengthMax is that of the longest text by which a secret is known, in bytes: who
	// reads in pieces keeps so much of the piece before.
	LengthMax = 160
	pieceSize = 1 << 20 // of a file that is looked through
)

// form is how a secret that debvisor makes looks: begin, then rest.
type form struct {
	what  string
	begin []byte
	rest  *regexp.Regexp
	kept  bool // files may hold it, and only what is printed may not
}

// Finder knows the secrets of tests. It may be used by many at once.
type Finder struct {
	words [][]byte
	forms []form
}

// New makes a finder.
func New() *Finder {
	f := &Finder{forms: []form{
		{"an API key", []byte("dvk_"), regexp.MustCompile(`^dvk_[a-z0-9-]{1,63}_[a-z2-7]{52}`), false},
		{"a session", []byte("dvs_"), regexp.MustCompile(`^dvs_[a-z0-9-]{1,63}_[a-z2-7]{52}`), false},
		{"a console's ticket", []byte("dvt_"), regexp.MustCompile(`^dvt_[a-z0-9-]{1,63}_[A-Z2-7]{52}`), false},
		{"a join token", []byte("debvisor1-"), regexp.MustCompile(`^debvisor1-[a-z2-7]{100}`), false},
		{"a private key", []byte("-----BEGIN "), regexp.MustCompile(`^-----BEGIN [A-Z ]{0,20}PRIVATE KEY-----(\s|\\[nr])+[A-Za-z0-9+/]{32}`), true},
	}}
	for _, word := range []string{"canary", "CANARY"} {
		f.words = append(f.words, []byte(word), []byte(hex.EncodeToString([]byte(word))), []byte(base64.StdEncoding.EncodeToString([]byte(word))))
	}
	return f
}

// Find says what secret a text that was printed holds; empty: none.
func (f *Finder) Find(text []byte) string { return f.find(text, true) }

func (f *Finder) find(text []byte, printed bool) string {
	for _, word := range f.words {
		if bytes.Contains(text, word) {
			return "a planted secret"
		}
	}
	for _, one := range f.forms {
		if one.kept && !printed {
			continue
		}
		for rest := text; ; rest = rest[1:] {
			i := bytes.Index(rest, one.begin)
			if i < 0 {
				break
			}
			if rest = rest[i:]; one.rest.Match(rest) {
				return one.what
			}
		}
	}
	return ""
}

// Files tells which files below a folder hold a secret, and what. Folders of the
// given names are passed over, and what goes away meanwhile. A file whose name ends in
// "log" was printed.
func (f *Finder) Files(root string, except ...string) ([]string, error) {
	var found []string
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case d.IsDir() && slices.Contains(except, d.Name()):
			return fs.SkipDir
		case !d.Type().IsRegular():
			return nil
		}
		what, err := f.file(path)
		if what != "" {
			found = append(found, fmt.Sprintf("%s holds %s", path, what))
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	return found, err
}

func (f *Finder) file(path string) (string, error) {
	in, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = in.Close() }()
	// Logs are laid out in advance: most of their bytes are zeros, which need no look.
	printed := strings.HasSuffix(path, "log")
	zeros, piece := make([]byte, pieceSize), make([]byte, LengthMax+pieceSize)
	kept := 0
	for {
		n, err := io.ReadFull(in, piece[kept:kept+pieceSize])
		if n > 0 && !bytes.Equal(piece[kept:kept+n], zeros[:n]) {
			if what := f.find(piece[:kept+n], printed); what != "" {
				return what, nil
			}
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return "", nil
		}
		if err != nil {
			return "", err
		}
		kept = copy(piece, piece[kept+n-LengthMax:kept+n])
	}
}
