package vmsource_test

import "testing"

// The values are those that Richard Jones compared inside a guest on both hypervisors (qemu-devel, September 2021).
func TestAVMwareGuestKeepsItsGenerationIDUnlessItIsACopy(t *testing.T) {
	const settings = "vm.genid = \"-8536691797830587195\"\nvm.genidX = \"-1723453263670062919\"\n"
	s, err := directory(t, "web.vmx", []string{"sound.present", settings + "sound.present"})
	must(t, err)
	if s.Hardware == nil || s.Hardware.GenerationID != "09512cc5-940a-8987-b950-f54f631015e8" {
		t.Fatalf("got %+v", s.Hardware)
	}
	s.ForgetIdentity()
	if s.Hardware.GenerationID != "" {
		t.Error("a copy has the generation ID of its source")
	}
}
