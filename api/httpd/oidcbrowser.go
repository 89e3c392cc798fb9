package httpd

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/debvisor/debvisor/api"
)

type loginInput struct {
	Name string `path:"name" maxLength:"63" doc:"name of the OIDC provider"`
	// Without it, a proxy that rewrites the Host header would cause a loop.
	Redirected bool `query:"redirected" doc:"the browser was already sent to the host of redirect_url"`
}

// loginElsewhere returns where a browser must begin its sign-in, so that the callback gets its cookie; empty: here.
// Cookies ignore ports. A client without an Accept header is no browser, and carries the cookie itself.
func loginElsewhere(r *http.Request, p *api.OIDCProvider) string {
	home, err := url.Parse(p.RedirectURL)
	here := url.URL{Host: r.Host}
	if err != nil || home.Host == "" || r.Header.Get("Accept") == "" {
		return ""
	}
	if strings.EqualFold(home.Hostname(), here.Hostname()) {
		return ""
	}
	home.Path = "/v1/oidc/" + p.Name + "/login"
	home.RawQuery = "redirected=true"
	return home.String()
}

const (
	signInStyle = `:root{color-scheme:light dark}` +
		`body{font:16px/1.5 system-ui,sans-serif;max-width:36em;margin:15vh auto;padding:0 1em;overflow-wrap:anywhere}`
	signInPage = `<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>Sign-in failed</title><style>` + signInStyle + `</style>
<main><h1>Sign-in failed</h1><p role="alert">%s</p><p><a href="/">Back to the sign-in page</a></p>
<details><summary>Details</summary><code>%s<br>Request ID: %s</code></details></main></html>
`
)

type htmlPage []byte

// jsonOrPage is the format of huma's own answers, which are the errors about parameters.
func jsonOrPage() huma.Format {
	format := huma.DefaultJSONFormat
	format.Marshal = func(w io.Writer, v any) error {
		if page, ok := v.(htmlPage); ok {
			_, err := w.Write(page)
			return err
		}
		return huma.DefaultJSONFormat.Marshal(w, v)
	}
	return format
}

// signInProblem returns the page for a browser whose sign-in failed, and sets its headers; nil for other requests.
func signInProblem(w http.ResponseWriter, r *http.Request, p *Problem) htmlPage {
	if !strings.HasPrefix(r.URL.Path, "/v1/oidc/") || !strings.Contains(r.Header.Get("Accept"), "text/html") {
		return nil
	}
	sum := sha256.Sum256([]byte(signInStyle))
	style := base64.StdEncoding.EncodeToString(sum[:])
	w.Header().Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'; style-src 'sha256-"+style+"'")
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	return fmt.Appendf(nil, signInPage, html.EscapeString(p.Message), html.EscapeString(p.Detail), html.EscapeString(p.RequestID))
}
