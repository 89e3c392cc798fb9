package api

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// Limits of a password that a seed can set.
const (
	windowsPasswordMax = 20 // characters; Cloudbase-Init skips an account with a longer one
	bcryptBytesMax     = 72
)

// CheckSeedPassword refuses a password that a guest with that operating system would not get. The error does not contain it.
func CheckSeedPassword(field, password, os string) *Error {
	switch {
	case password == "" || !utf8.ValidString(password) || strings.ContainsAny(password, "\x00\r\n"):
		return Invalid(field, "is not one line of text")
	case os == OSWindows && utf8.RuneCountInString(password) > windowsPasswordMax:
		return Invalid(field, "is too long for Cloudbase-Init").Allow("at most %d characters", windowsPasswordMax)
	case os != OSWindows && len(password) > bcryptBytesMax:
		return Invalid(field, "is too long").Allow("at most %d bytes", bcryptBytesMax)
	}
	return nil
}

// CheckUnattend refuses an answer file that is not well-formed XML. The error does not quote it, because it may contain passwords.
func CheckUnattend(field string, file []byte) *Error {
	text, err := DecodeText(file)
	if err != nil {
		return Invalid(field, "is not a text file").Allow("XML in UTF-8 or UTF-16")
	}
	d := xml.NewDecoder(bytes.NewReader(text))
	d.CharsetReader = func(_ string, decoded io.Reader) (io.Reader, error) { return decoded, nil }
	hasElement := false
	for err == nil {
		var token xml.Token
		token, err = d.Token()
		_, closes := token.(xml.EndElement)
		hasElement = hasElement || closes
	}
	if errors.Is(err, io.EOF) && hasElement {
		return nil // the decoder accepts a code page in comments
	}
	if !utf8.Valid(text) {
		return Invalid(field, "is in a code page such as Windows-1252").Allow("XML in UTF-8 or UTF-16").
			Do(`save it as UTF-8, and write encoding="utf-8" in its first line`)
	}
	line, _ := d.InputPos()
	return Invalid(field, "is not well-formed XML at line %d", line)
}

// ResolvedCloudInit is CloudInit.Resolved with the passwords and the answer file. It keeps the references to those, so that the seed's
// JSON changes with them.
func (v *VM) ResolvedCloudInit(value func(secret string) (string, error)) (CloudInit, error) {
	c, err := v.CloudInit.Resolved(value)
	if err != nil {
		return c, err
	}
	for i := range c.Users {
		u := &c.Users[i]
		if u.PasswordSecret == "" {
			continue
		}
		field := fmt.Sprintf("cloud_init.users[%d].password_secret", i)
		text, err := value(u.PasswordSecret)
		if err != nil {
			return c, fmt.Errorf("%s: %w", field, err)
		}
		u.Password = secretLine(text)
		if err := CheckSeedPassword(field, u.Password, v.OS); err != nil {
			return c, err
		}
	}
	if c.UnattendSecret == "" {
		return c, nil
	}
	const field = "cloud_init.unattend"
	c.Unattend, err = value(c.UnattendSecret)
	if err != nil {
		return c, fmt.Errorf("%s: %w", field, err)
	}
	if err := CheckUnattend(field, []byte(c.Unattend)); err != nil {
		return c, err
	}
	return c, nil
}

// secretLine is the line of a file as any editor may have saved it. Other bytes stay, for the caller to refuse.
func secretLine(value string) string {
	if text, err := DecodeUTF8([]byte(value)); err == nil {
		value = text
	}
	return strings.TrimRight(value, "\r\n")
}
