// Package risk derives what a change puts at risk. It compares the protections and the conditions that the other services declare,
// in the states before and after a plan, and so knows no feature itself.
package risk
