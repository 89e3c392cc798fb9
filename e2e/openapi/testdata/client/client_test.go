package client_test

import (
	"context"
	"net/http"
	"os"
	"testing"

	dv "client/debvisor"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func authorize(_ context.Context, r *http.Request) error {
	r.Header.Set("Authorization", "Bearer "+os.Getenv("DEBVISOR_KEY"))
	return nil
}

func TestVMLifecycle(t *testing.T) {
	t.Setenv("SSL_CERT_FILE", os.Getenv("DEBVISOR_CACERT"))
	ctx, c := t.Context(), must(dv.NewClientWithResponses("https://"+os.Getenv("DEBVISOR_ADDR"), dv.WithRequestEditorFn(authorize)))
	expect := func(holds bool, body []byte) {
		t.Helper()
		if !holds {
			t.Fatalf("unexpected response: %s", body)
		}
	}
	vm := dv.VM{Name: "web", Cpus: 1, MemoryBytes: 256 << 20, Power: new(dv.VMPowerOn)}

	planned := must(c.PutVmsNameWithResponse(ctx, "web", &dv.PutVmsNameParams{Plan: new(true)}, vm))
	expect(planned.JSON200 != nil && (*must(planned.JSON200.AsPlan()).Placements)[0].Vm == "default/web", planned.Body)

	created := must(c.PutVmsNameWithResponse(ctx, "web", nil, vm))
	expect(created.JSON201 != nil && created.JSON201.Id != nil, created.Body)

	again := must(c.PutVmsNameWithResponse(ctx, "web", nil, vm))
	expect(again.ApplicationproblemJSON428 != nil && again.ApplicationproblemJSON428.Code == dv.ProblemCodeConflict, again.Body)

	read := must(c.GetVmsNameWithResponse(ctx, "web", nil))
	expect(read.JSON200 != nil && read.JSON200.MemoryBytes == vm.MemoryBytes, read.Body)

	read.JSON200.Labels = &map[string]string{"role": "web"}
	updated := must(c.PutVmsNameWithResponse(ctx, "web", nil, *read.JSON200))
	expect(updated.JSON200 != nil && *must(updated.JSON200.AsVM()).Modified > *read.JSON200.Modified, updated.Body)

	listed := must(c.GetVmsWithResponse(ctx, &dv.GetVmsParams{Label: &[]string{"role=web"}}))
	expect(listed.JSON200 != nil && len(*listed.JSON200.Items) == 1, listed.Body)

	stopped := must(c.PostVmsNameStopWithResponse(ctx, "web", nil, dv.ForceBody{}))
	expect(stopped.JSON200 != nil && *must(stopped.JSON200.AsAction()).Vm.Power == dv.VMPowerOff, stopped.Body)

	deletion := must(c.DeleteVmsNameWithResponse(ctx, "web", &dv.DeleteVmsNameParams{IfMatch: new("*"), Plan: new(true)}))
	expect(deletion.JSON200 != nil && len(*deletion.JSON200.Changes) > 0, deletion.Body)

	deleted := must(c.DeleteVmsNameWithResponse(ctx, "web", &dv.DeleteVmsNameParams{IfMatch: new("*")}))
	expect(deleted.StatusCode() == http.StatusNoContent, deleted.Body)

	gone := must(c.GetVmsNameWithResponse(ctx, "web", nil))
	expect(gone.ApplicationproblemJSON404 != nil && gone.ApplicationproblemJSON404.Code == dv.ProblemCodeNotFound, gone.Body)
}
