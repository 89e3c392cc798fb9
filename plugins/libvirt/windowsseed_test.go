package libvirt_test

import (
	"encoding/base64"
	"io"
	"mime"
	"mime/multipart"
	"net/mail"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

// Cloudbase-Init's own NoCloud reader and plugins have turned these files into the intended accounts, files and commands.
const windowsConfig = `#cloud-config
users:
    - name: Administrator
      passwd: 'Grüße: "no" #1'
      groups:
        - Administrators
        - Remote Desktop Users
    - name: svc
      passwd: "off"
write_files:
    - path: /Program Files/App/größe.ini
      content: |
        a=é
      permissions: "0644"
runcmd:
    - chcp 65001 >nul
    - '"C:\Program Files\App\setup.exe" /dir=D:\Größe "C:\a b\\" "100%%" "a&b" ""'
    - echo ^"say \^"a ^& b\^"^"
`

func windowsSettings() *api.CloudInit {
	return &api.CloudInit{
		Hostname: "dc01.corp.example",
		Users: []api.CloudInitUser{
			{Name: "Administrator", Password: `Grüße: "no" #1`, Sudo: true, Groups: []string{"Remote Desktop Users"}},
			{Name: "svc", Password: "off", PasswordHash: "$6$unused$x"}},
		Packages: []string{"unused"},
		Files:    []api.CloudInitFile{{Path: "/Program Files/App/größe.ini", Content: "a=é\n"}},
		Commands: [][]string{{`C:\Program Files\App\setup.exe`, `/dir=D:\Größe`, `C:\a b\`, "100%", "a&b", ""},
			{"echo", `say "a & b"`}, {"echo", "two\nlines"}},
		Network: "version: 2\nethernets:\n  lan:\n    match: {macaddress: 52:54:00:12:34:56}\n    addresses: [10.0.0.5/24]\n" +
			"    gateway4: 10.0.0.1\n",
		UserData: "#ps1_sysnative\nWrite-Host 'größe'\n",
		Unattend: "\xff\xfe<\x00a\x00/\x00>\x00",
	}
}

// partsOf returns the type, the file name and the content of each part.
func partsOf(t *testing.T, text string) (all []string) {
	t.Helper()
	message, err := mail.ReadMessage(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	_, params, _ := mime.ParseMediaType(message.Header.Get("Content-Type"))
	parts := multipart.NewReader(message.Body, params["boundary"])
	for part, err := parts.NextPart(); err == nil; part, err = parts.NextPart() {
		content, err := io.ReadAll(base64.NewDecoder(base64.StdEncoding, part))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, part.Header.Get("Content-Type"), part.FileName(), string(content))
	}
	return all
}

func windowsFiles(t *testing.T, seed *api.CloudInit) map[string]string {
	t.Helper()
	image, err := libvirt.WindowsSeed(seed)
	if err != nil {
		t.Fatal(err)
	}
	return files(t, image)
}

func TestAWindowsSeedIsInTheDialectOfCloudbaseInit(t *testing.T) {
	t.Parallel()
	seed := windowsSettings()
	got := windowsFiles(t, seed)
	want := []string{"text/cloud-config", "", windowsConfig, "text/x-shellscript", "user-data.ps1", api.ByteOrderMark + seed.UserData}
	if parts := partsOf(t, got["user-data"]); !slices.Equal(parts, want) {
		t.Errorf("user-data has the parts\n%s\nwant\n%s", parts, want)
	}
	if got["meta-data"] != "instance-id: id\nlocal-hostname: dc01.corp.example\n" || got["autounattend.xml"] != seed.Unattend ||
		!strings.Contains(got["network-config"], `"52:54:00:12:34:56"`) || len(got) != 4 {
		t.Errorf("the seed has %q", got)
	}
}

func TestAWindowsScriptReachesItsInterpreter(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"rem cmd\necho a\n":             "rem cmd\r\necho a\r\n",
		"#ps1_x86\necho a\n":            "#ps1_x86\necho a\n",
		"<powershell>echo</powershell>": "<powershell>echo</powershell>",
	} {
		got := partsOf(t, windowsFiles(t, &api.CloudInit{UserData: text})["user-data"])
		if !slices.Equal(got, []string{"text/x-shellscript", "user-data", want}) {
			t.Errorf("%q becomes %q", text, got)
		}
	}
	const template = "## template: jinja\n#cloud-config\n" // which is rendered only outside of a multipart file
	if got := windowsFiles(t, &api.CloudInit{Hostname: "win", UserData: template})["user-data"]; got != template {
		t.Errorf("a template becomes %q", got)
	}
}

func TestWindowsFindsItsSeedWithoutDrivers(t *testing.T) {
	t.Parallel()
	spec := plugins.DomainSpec{ID: "6f1c6a53-8f0e-4b62-9e52-3f7f3f8a7a10", Name: "win", CPUs: 1, MemoryBytes: api.GiB, Windows: true,
		Seed: windowsSettings()}
	text, err := libvirt.Render(spec, "kvm")
	if err != nil || strings.Count(text, "seed.iso") != 1 || !strings.Contains(text, `dev="sdzz" bus="sata"`) {
		t.Errorf("%v in %s", err, text)
	}
}

func TestLinuxGetsOnlyTheHashOfAPassword(t *testing.T) {
	t.Parallel()
	image, err := libvirt.Seed(&api.CloudInit{Users: []api.CloudInitUser{{Name: "ada", Password: "Grüße 1"}}}, "id", "web")
	if err != nil {
		t.Fatal(err)
	}
	hash := regexp.MustCompile(`\$2y\$\S+`).FindString(files(t, image)["user-data"])
	if err := bcrypt.CompareHashAndPassword([]byte(hash), []byte("Grüße 1")); err != nil || strings.Contains(string(image), "Grüße") {
		t.Errorf("the seed has the hash %q (%v), or the password", hash, err)
	}
}
