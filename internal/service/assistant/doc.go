// Package assistant asks an optional language model about a diagnosis.
//
// The route diagnoses the object with the caller's permissions, and sends the redacted facts in one request. The answer is untrusted:
// it is used only if it cites facts that were sent, and if package runbook can plan all its steps. The steps become a proposal, which
// Apply never starts without an approval.
//
// Package chat has the prompt, the protocol and the parser. Package daemon sends the request from a voter, which can read the API key.
// The settings are api.Assistant, and the guide is docs/guide/assistant.md.
package assistant
