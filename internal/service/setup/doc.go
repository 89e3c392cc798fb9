// Package setup reports the first steps that a new cluster still lacks. The panel shows them as its checklist, together with those
// of the services backup, alert, ha and peerlease.
package setup
