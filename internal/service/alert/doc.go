// Package alert raises and delivers alerts. The leader (cluster/control/alert) evaluates rules with cluster/analysis, and
// sends messages through plugins/notify; cluster/control/baseline learns what is normal. See docs/guide/alerts.md.
package alert
