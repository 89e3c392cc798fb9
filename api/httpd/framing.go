package httpd

import "net/http"

// closeAmbiguous ends an HTTP/1 connection after a request whose length a proxy may have read differently, so that
// the rest is never served as another request (RFC 9112, section 6.1). net/http removes the evidence: it drops
// Content-Length from a chunked request, and Transfer-Encoding from an HTTP/1.0 request. So this applies to all
// requests of those two sorts.
func closeAmbiguous(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 1 && (r.ProtoMinor == 0 || len(r.TransferEncoding) > 0) {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}
