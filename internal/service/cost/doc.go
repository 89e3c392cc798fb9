// Package cost meters use and prices it. Apply keeps the meters and enforces budgets, agent/meter measures power and
// traffic, and cluster/billing computes reports. See docs/guide/cost.md.
package cost
