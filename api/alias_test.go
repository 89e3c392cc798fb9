package api_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestNameOfAlias(t *testing.T) {
	t.Parallel()
	for kind, cases := range map[string]map[string]string{
		api.KindUser: {"jane.doe": "jane-doe", "Jane_Doe": "jane-doe", "McCoy": "mccoy", "jane@example.net": "jane-example-net",
			"jürgen.k": "jürgen.k", "jane.": "jane.", "\u212aim": "\u212aim", "": ""},
		api.KindFlag: {"new_checkout": "new-checkout", "newCheckout": "new-checkout", "NEW_CHECKOUT": "new-checkout",
			"New.Checkout": "new-checkout", "useHTTPCache": "use-http-cache", "checkoutV2": "checkout-v2", "s3Upload": "s3-upload",
			"ENABLE_2FA": "enable-2fa", "newcheckout": "newcheckout", "a/b": "a/b"},
		api.KindVM: {"web.1": "web.1"},
	} {
		for text, want := range cases {
			if got := api.NameOfAlias(kind, text); got != want {
				t.Errorf("%s %q: got %q, want %q", kind, text, got, want)
			}
		}
	}
}
