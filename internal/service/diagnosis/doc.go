// Package diagnosis ranks the facts about the problem of an object. It only reads, and needs neither a quorum nor a model.
//
// A diagnosis first finds the objects that may be involved (related.go). The object's own failures give the time at which the
// problem began, and clues: the words of their reasons (failure.go). Failures of the other objects, changes (change.go), states
// (state.go) and metrics (metric.go) then get a score by their distance, their time and the clues that they match (rank.go).
// Recent edits lead to further objects, which name or select the diagnosed one, or did so before (link.go).
// Every fact names its sources, and passes Visible before it is used, even as a clue (visible.go, redact.go).
package diagnosis
