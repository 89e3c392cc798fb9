// Package ansible tests debvisor inventory with Debian's ansible-core and OpenSSH client.
package ansible
