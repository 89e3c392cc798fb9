package httpd_test

import "testing"

func TestAnUpdateNeedsThePermissionsOfItsSteps(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/vms/web", `{"cpus":1,"memory_bytes":67108864}`)
	s.runOn("default/web")
	const (
		jobs     = `{"verbs":["*"],"kinds":["job"]},`
		drain    = `{"verbs":["read","drain"],"kinds":["node"]}`
		commands = `{"verbs":["execute"],"kinds":["host_command"]}`
		power    = `{"verbs":["stop","start"],"kinds":["vm"]}`
		all      = drain + "," + commands + "," + power
		body     = `{"all":true,"unmovable":"shutdown"}`
		job      = `{"action":{"verb":"node.update","args":{"unmovable":"shutdown"}}}`
	)
	for name, rules := range map[string]string{
		"no-commands": drain + "," + power, "no-drain": commands + "," + power, "no-power": drain + "," + commands,
		"denied-node": all + `,{"effect":"deny","verbs":["execute"],"kinds":["host_command"],"names":["node1"]}`,
	} {
		user := s.asRole(name, `{"rules":[`+jobs+rules+`]}`)
		user(403, "POST", "/v1/updates", body)
		user(403, "POST", "/v1/updates/plan", body)
		user(403, "PUT", "/v1/jobs/patch", job)
	}
	user := s.asRole("patcher", `{"rules":[`+jobs+all+`]}`)
	user(400, "PUT", "/v1/jobs/patch", `{"action":{"verb":"node.update","args":{"nodes":""}}}`)
	user(201, "PUT", "/v1/jobs/patch", job)
	user(404, "POST", "/v1/updates/plan", `{"nodes":["node9"]}`)
	for range 2 {
		user(200, "POST", "/v1/updates", body, "Idempotency-Key", "one-request")
	}
	user(409, "POST", "/v1/updates", body)
}
