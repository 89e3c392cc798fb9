// Package secret follows secrets when they change, and connects external stores (plugins/vault). Apply submits the tasks of
// a hook, and the leader (cluster/control/secrethook) calls its webhook. See docs/guide/secrets.md.
package secret
