package node

import (
	"fmt"
	"strings"
	"testing"
)

func TestTheProxyPasswordComesFromAFileAndIsNeverShown(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		`download_proxy { url = "http://ada:canary@127.0.0.1:3128" }`, `download_proxy { url = "ada:canary@127.0.0.1:3128" }`,
		`image_mirror = "https://ada:canary@127.0.0.1"`, `image_mirror = "https://127.0.0.1/?canary"`,
	} {
		if _, err := LoadConfig(writeFile(t, text)); err == nil || strings.Contains(err.Error(), "canary") {
			t.Errorf("%s: got %v", text, err)
		}
	}
	const block = "download_proxy {\n url = \"http://127.0.0.1:3128\"\n user = \"ada\"\n password_file = %q\n}\n"
	c, err := LoadConfig(writeFile(t, fmt.Sprintf(block, writeFile(t, "canary\n"))))
	if err != nil {
		t.Fatal(err)
	}
	if p, err := c.DownloadProxy.proxy(); err != nil || p.URL.User.String() != "ada:canary" {
		t.Errorf("got %+v, %v", p, err)
	}
}
