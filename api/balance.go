package api

import (
	"cmp"
	"time"
)

// Values and limits of the settings for automatic balancing.
const (
	BalanceAuto = "auto"

	balanceThresholdDefault = 70
	balanceAfterDefault     = 15 * time.Minute
	balanceAfterMin         = time.Minute
	balanceAfterMax         = 6 * time.Hour
)

// AutomaticMove is a migration that automatic balancing started. It may have failed.
type AutomaticMove struct {
	At     time.Time `json:"at"`
	From   string    `json:"from"`
	To     string    `json:"to"`
	Task   string    `json:"task"`   // name of its vm.migrate task
	Reason string    `json:"reason"` // the measured load that led to it
}

// BalanceLimits returns the effective values of balance_threshold_percent and balance_after.
func (c Config) BalanceLimits() (percent int, after time.Duration) {
	return cmp.Or(c.BalanceThresholdPercent, balanceThresholdDefault), cmp.Or(c.BalanceAfter, balanceAfterDefault)
}

func (c *Config) checkBalancing(p *problems) {
	checkOneOf(p, "balance", c.Balance, "", Off, BalanceAuto)
	percent, after := c.BalanceLimits()
	if percent < 1 || percent > PercentMax {
		_ = p.add("balance_threshold_percent", "is %d", percent).
			Allow("1 to %d, or 0 for %d", PercentMax, balanceThresholdDefault)
	}
	if after < balanceAfterMin || after > balanceAfterMax {
		_ = p.add("balance_after_ns", "is %v", after).Allow("1m to 6h, or 0 for 15m")
	}
}
