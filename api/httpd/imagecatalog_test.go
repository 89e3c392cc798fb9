package httpd_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func diskFrom(image string) string { return with(`"disks":[{"name":"root","image":"` + image + `"}]`) }

func mentions(t *testing.T, a answer, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(string(a.body), text) {
			t.Errorf("no %q in %s", text, a.body)
		}
	}
}

func TestNamingACatalogImageImportsIt(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	has := func(key string) bool { return fsm.Images.Get(s.f.Read(), key) != nil }
	downloads := func() []*api.Task { return slices.Collect(fsm.Tasks.By(s.f.Read(), "object", "image/shop/debian-13")) }
	const web = "/v1/vms/web?tenant=shop"
	mentions(t, s.want(200, "PUT", web+"&plan=true", diskFrom("debian-13")), "would be downloaded", "has no login", "no network interface")
	s.want(400, "PUT", web, with(`"disks":[{"name":"root","image":"debian-13"}],"nics":[{"network":"missing"}]`))
	s.want(201, "PUT", "/v1/roles/no-import", `{"inherits":["developer"],"rules":[{"effect":"deny","verbs":["create"],"kinds":["image"]}]}`)
	limited := s.as("limited", `"role":"no-import","tenants":["shop"]`)
	mentions(t, limited(403, "PUT", web, diskFrom("debian-13")), "image create debian-13")
	if has("shop/debian-13") {
		t.Fatal("a plan or a refused request imported the image")
	}
	for range 2 {
		s.want(201, "PUT", web, diskFrom("debian-13"), "Idempotency-Key", "once")
	}
	limited(201, "PUT", "/v1/vms/second?tenant=shop", diskFrom("debian-13"))
	if len(downloads()) != 1 {
		t.Fatalf("got %d downloads, want 1", len(downloads()))
	}
	s.want(200, "POST", "/v1/tasks/"+downloads()[0].Name+"/cancel", "")
	s.want(201, "PUT", "/v1/vms/third?tenant=shop", diskFrom("debian-13"))
	if len(downloads()) != 2 {
		t.Error("a failed download is not retried")
	}

	s.want(201, "POST", "/v1/volumes?tenant=shop", `{"name":"v","pool":"local","image":"ubuntu-24.04"}`)
	s.want(200, "POST", "/v1/apply", `{"operations":[{"op":"tenant.put","body":{"name":"new"}},
		{"op":"volume.put","body":{"name":"v","tenant":"new","pool":"local","image":"rocky-9"}},
		{"op":"volume.put","body":{"name":"w","tenant":"shop","pool":"local","image":"alma-9"}}]}`)
	if !has("shop/ubuntu-24-04") || !has("new/rocky-9") || !has("shop/alma-9") {
		t.Error("a POST or an apply did not import its image")
	}
	for name, near := range map[string]string{"debain-12": "debian-12", "rocky": "rocky-10", "bsae": "base"} {
		mentions(t, s.want(400, "PUT", "/v1/vms/typo?tenant=shop", diskFrom(name)), "did you mean "+near)
	}
}

func TestAPlanWarnsOfAFirewallThatAdmitsNothing(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/networks/lan", `{"driver":"nat","subnets":["10.80.0.0/24"]}`)
	s.want(201, "PUT", "/v1/firewalls/closed", `{}`)
	s.want(201, "PUT", "/v1/firewalls/open", `{"rules":[{"direction":"ingress"}]}`)
	for firewall, notes := range map[string]int{"closed": 1, "open": 0} {
		var plan api.Plan
		s.want(200, "PUT", "/v1/vms/web?plan=true", with(`"nics":[{"network":"lan","firewalls":["`+firewall+`"]}]`)).into(t, &plan)
		if len(plan.Notes) != notes {
			t.Errorf("%s: got %q", firewall, plan.Notes)
		}
	}
}

func TestEveryTenantUsesASharedImageAndOnlyAdminsChangeIt(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	private := `{"format":"raw","sha256":"` + strings.Repeat("0", 64) + `","url":"https://mirror.invalid/iso?token=canary"`
	shared, iso := private+`,"shared":true}`, "/v1/images/iso"
	private += "}"
	shop, operator := s.as("dev", `"role":"admin","tenants":["shop"]`), s.as("ops", `"role":"operator"`)
	operator(403, "PUT", iso, shared)
	shop(403, "PUT", iso+"?tenant=shop", shared)
	s.want(201, "PUT", iso, shared)
	s.want(409, "PUT", iso+"?tenant=shop", shared)
	operator(403, "PUT", iso, private, "If-Match", s.tagOf(iso))
	operator(403, "DELETE", iso, "", "If-Match", "*")
	shop(404, "DELETE", iso+"?tenant=shop", "", "If-Match", "*")
	list := shop(200, "GET", "/v1/shared-images?tenant=shop", "")
	if mentions(t, list, `"name":"iso"`); strings.Contains(string(list.body), "canary") {
		t.Errorf("another tenant sees the URL's query: %s", list.body)
	}

	const vm = "/v1/vms/private-name?tenant=shop"
	for _, use := range []string{`"disks":[{"name":"d","image":"iso"}]`, `"cdroms":[{"name":"cd","image":"iso"}]`, `"boot":{"kernel":"iso"}`} {
		shop(201, "PUT", vm, with(use))
		shop(409, "PUT", iso+"?tenant=shop", private)
		s.want(409, "PUT", iso, private, "If-Match", s.tagOf(iso))
		if refusal := s.want(409, "DELETE", iso, "", "If-Match", "*"); strings.Contains(string(refusal.body), "private-name") {
			t.Errorf("the refusal names another tenant's VM: %s", refusal.body)
		}
		shop(204, "DELETE", vm, "", "If-Match", "*")
	}

	shop(201, "PUT", iso+"?tenant=shop", private)
	shop(201, "PUT", vm, diskFrom("iso"))
	mentions(t, shop(200, "GET", "/v1/shared-images?tenant=shop", ""), `"items":[]`)
	shop(409, "DELETE", iso+"?tenant=shop", "", "If-Match", "*")
	s.want(204, "DELETE", iso, "", "If-Match", "*")
}

func TestASharedImageKeepsItsLabelsAndIsNotRestoredInPlaceOfAnother(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	image, iso := `{"format":"raw","sha256":"`+strings.Repeat("0", 64)+`","size_bytes":1048576`, "/v1/images/iso"
	shop := s.as("dev", `"role":"admin","tenants":["shop"]`)
	shop(201, "PUT", iso+"?tenant=shop", image+"}")
	shop(201, "PUT", "/v1/vms/old?tenant=shop", diskFrom("iso"))
	shop(204, "DELETE", "/v1/vms/old?tenant=shop", "", "If-Match", "*")
	shop(204, "DELETE", iso+"?tenant=shop", "", "If-Match", "*")
	s.want(201, "PUT", iso, image+`,"shared":true,"labels":{"licensed":"true"}}`)
	for item := range fsm.Trash.All(s.f.Read()) {
		if item.VM != nil {
			mentions(t, shop(409, "POST", "/v1/trash/"+item.Name+"/restore?tenant=shop", "{}"), "is now a shared image")
		}
	}
	s.want(404, "GET", "/v1/vms/old?tenant=shop", "")

	s.want(201, "PUT", "/v1/roles/unlicensed",
		`{"inherits":["developer"],"rules":[{"effect":"deny","verbs":["read"],"kinds":["image"],"labels":{"licensed":"true"}}]}`)
	limited := s.as("limited", `"role":"unlicensed","tenants":["shop"]`)
	mentions(t, limited(200, "GET", "/v1/shared-images?tenant=shop", ""), `"items":[]`)
}

func TestAVMMustBeAbleToBootItsCatalogImage(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	vm := func(image, setting string) string {
		return with(`"disks":[{"name":"root","image":"` + image + `"}],` + setting)
	}
	const uefi = `"firmware":"uefi"`
	for image, setting := range map[string]string{
		"alpine-3-24": uefi, "rocky-10": `"cpu_model":"x86-64-v2"`, "alma-10": `"cpu_model":"IvyBridge-IBRS"`, "alma-9": `"cpu_model":"kvm64"`,
	} {
		field, _, _ := strings.Cut(setting, ":")
		refused := func(method, path, body string) {
			t.Helper()
			mentions(t, s.want(400, method, path, body), field[1:], image)
		}
		for _, name := range []string{"first-" + image, "second-" + image} { // before and after the import
			refused("PUT", "/v1/vms/bad?plan=true", vm(image, setting))
			refused("PUT", "/v1/vms/bad", vm(image, setting))
			refused("POST", "/v1/apply", `{"operations":[{"op":"vm.put","body":`+vm(image, setting+`,"name":"bad","tenant":"default"`)+`}]}`)
			s.want(201, "PUT", "/v1/vms/"+name, diskFrom(image))
			refused("PATCH", "/v1/vms/"+name, "{"+setting+"}")
		}
		s.want(201, "POST", "/v1/volumes", `{"name":"`+image+`","pool":"local","image":"`+image+`"}`)
		refused("PUT", "/v1/vms/bad", with(`"disks":[{"name":"root","volume":"`+image+`"}],`+setting))
	}
	s.want(201, "PUT", "/v1/vms/debian", vm("debian-13", uefi))
	s.want(201, "PUT", "/v1/vms/haswell", vm("rocky-10", `"cpu_model":"Haswell"`))
	s.want(200, "POST", "/v1/apply", `{"operations":[{"op":"image.put","body":{"name":"alpine-3-24","tenant":"shop",
		"url":"https://example.org/uefi.qcow2","checksum":"https://example.org/SHA512SUMS"}},
		{"op":"vm.put","body":`+vm("alpine-3-24", uefi+`,"name":"own","tenant":"shop"`)+`}]}`)

	s.want(200, "PATCH", "/v1/config/cluster", `{"cpu_baseline":"x86-64-v2"}`)
	mentions(t, s.want(200, "PUT", "/v1/vms/old?plan=true", diskFrom("rocky-10")), "will not boot", api.CPULevel3)
}
