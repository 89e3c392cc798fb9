// Package confidential tests that credentials and user-data leave a cluster only for those who may change or reveal them.
package confidential
