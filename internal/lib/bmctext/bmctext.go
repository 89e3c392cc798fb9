// Package bmctext makes the untrusted text of a BMC fit for an error message.
package bmctext

import (
	"encoding/base64"
	"html"
	"net/url"
	"strings"
	"unicode"

	"github.com/debvisor/debvisor/api"
)

const lengthMax = 400 // bytes; a stored reason also has to hold the advice

// Quote returns a colon and the quoted text, to be appended to a message, or nothing for an empty text. A text that contains
// the password is withheld entirely, because the words around a mask could reveal what it hides.
func Quote(text, user, password string) string {
	basic := base64.StdEncoding.EncodeToString([]byte(user + ":" + password))
	folded := fold(text)
	for _, secret := range []string{password, basic, url.QueryEscape(password), html.EscapeString(password)} {
		if strings.Contains(text, secret) || fold(secret) != "" && strings.Contains(folded, fold(secret)) {
			return ""
		}
	}
	text = strings.Join(strings.Fields(api.CleanText(text, lengthMax)), " ")
	if text == "" {
		return ""
	}
	return `: "` + text + `"`
}

// fold keeps only letters and digits, in lower case, so that a wrapped or escaped copy of a text equals it.
func fold(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, text)
}
