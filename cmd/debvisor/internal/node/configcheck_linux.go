package node

import (
	"errors"
	"fmt"

	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/ha/watchdog"
)

// CheckOnHost finds the mistakes that Validate cannot, because they are in the files and devices that the settings name. It
// connects to nothing. The agent and the supervisor would start in spite of a warning.
func (c *Config) CheckOnHost() (warnings []string, err error) {
	if err := errors.Join(c.SettleAccel(), cluster.CheckOwnCertificate(c.TLSCert, c.TLSKey)); err != nil {
		return nil, err
	}
	if _, err := c.outboundRules(); err != nil {
		return nil, err
	}
	if _, err := c.safe(nil); err != nil {
		return nil, err
	}
	if _, err := c.issuer(nil); err != nil {
		return nil, err
	}
	if !c.supervised() {
		return nil, nil
	}
	if !c.simulatedWatchdog() {
		if _, err := watchdog.Find(c.Watchdog.Choice()); err != nil {
			return nil, fmt.Errorf("watchdog: %w", err)
		}
	}
	times, _, _ := c.Times() // Validate has checked them
	if why := times.Warning(); why != "" {
		warnings = append(warnings, why)
	}
	if len(c.PlanHA().Settings) > 0 {
		warnings = append(warnings, "the watchdog is slower than configured, so failover takes longer; run: debvisor local setup-ha")
	}
	return warnings, nil
}
