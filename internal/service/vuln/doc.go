// Package vuln gives images, VMs and hosts their vulnerability scores.
//
// Each node runs a [Scanner]. It lists the packages of its host, its guests and its images with the script of package
// inventory, keeps these inventories on its disk, and matches them again whenever the feed or an exception changes. Only a
// changed summary enters the log. The routes read scores from the summaries, and ask the nodes for findings and SBOMs.
//
// A summary names the node that holds its inventory. That node keeps matching it, also after the VM has stopped or migrated,
// and deletes it once the summary is gone or names another node. So an inventory from before a rollback is never reported again.
//
// One goroutine owns the scanner's state and writes its files (scanner.go, publish.go). Workers only run the script
// (attempt.go), requests wait for that goroutine (request.go), and queries only read the files (query.go).
package vuln
