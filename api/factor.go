package api

import (
	"strings"
	"time"
)

// Bounds of second factors.
const (
	FactorPeriod     = 30 * time.Second // of a code, RFC 6238
	FactorDigits     = 6
	FactorPending    = 15 * time.Minute // a secret that was not confirmed by then is of no use
	RecoveryCodesNew = 10               // that are made at once
	CodeLengthMax    = 64               // of what somebody types as a code, bytes

	factorSecretMax = 256 // bytes of a sealed secret
)

// What a user who is signed in proves itself for once more.
const (
	ProvePassword = "password" // to choose another password
	ProveEnable   = "enable"   // a second factor: makes a secret, which counts once it is confirmed
	ProveConfirm  = "confirm"  // that secret, with a code that was made from it
	ProveCodes    = "codes"    // new recovery codes, with a code
	ProveDisable  = "disable"  // the second factor, with the password and a code
)

// Factor is a user's MFA enrollment: a TOTP secret (RFC 6238) and recovery codes. Its name is the user's name. The secret is
// stored encrypted, and recovery codes as hashes.
type Factor struct {
	Meta
	Secret      []byte    `json:"secret,omitzero"`       // encrypted; never sent to clients
	KeyID       string    `json:"key_id,omitzero"`       // ID of the cluster key that decrypts it; never sent to clients
	Enrolled    uint64    `json:"enrolled,omitzero"`     // log index at which the secret was created
	Confirmed   bool      `json:"confirmed"`             // the user has entered a valid code; signing in now requires one
	ConfirmedAt time.Time `json:"confirmed_at,omitzero"` //
	Step        int64     `json:"step,omitzero"`         // TOTP time step of the last used code, which prevents reuse; never sent to clients
	UsedAt      time.Time `json:"used_at,omitzero"`      // when a code was last used
	Codes       []string  `json:"codes,omitzero"`        // SHA-256 of each unused recovery code, in hexadecimal; never sent to clients
	CodesLeft   int       `json:"codes_left"`            // number of unused recovery codes
}

// Validate implements Object.
func (f *Factor) Validate() error {
	var p problems
	f.check(&p, false)
	if len(f.Secret) == 0 || len(f.Secret) > factorSecretMax {
		p.add("secret", "has %d bytes", len(f.Secret)).Allow("1 to %d", factorSecretMax)
	}
	checkText(&p, "key_id", f.KeyID, NameLengthMax)
	if len(f.Codes) > RecoveryCodesNew {
		p.add("codes", "has %d entries", len(f.Codes)).Allow("at most %d", RecoveryCodesNew)
	}
	for _, c := range f.Codes {
		if len(c) != 64 || strings.Trim(c, "0123456789abcdef") != "" {
			p.add("codes", "has a hash of %d characters", len(c)).Allow("64 hexadecimal digits")
			break
		}
	}
	return p.err()
}

// FactorSecret is what a device needs to make codes. It is shown once.
type FactorSecret struct {
	Secret string `json:"secret"` // base32
	URL    string `json:"url"`    // the same as otpauth URL, for a QR code
}

// RecoveryCodes each stand for a code once. They are shown once.
type RecoveryCodes struct {
	Codes []string `json:"codes"`
}
